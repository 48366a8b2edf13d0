//! CreateBackup: streams a backup file to the operator, at the pace at which the client reads it.

use super::call::{AdminCall, QUORUM_TIMEOUT};
use crate::backup::BackupCreator;
use crate::errors::OperationError;
use futures_util::{Stream, stream};
use kms_proto::admin::v1;
use std::pin::Pin;
use tokio::time::Instant;
use tonic::Status;

/// The response stream.
pub(super) type Pieces = Pin<Box<dyn Stream<Item = Result<v1::BackupPiece, Status>> + Send>>;

impl AdminCall {
    /// Starts a backup that contains every acknowledged change.
    pub(super) async fn create_backup(&self, _: v1::CreateBackupRequest) -> Result<Pieces, OperationError> {
        let creator = BackupCreator::new(&self.raft, &self.keyring, self.seals.store(), &self.clock);
        let pieces = creator.begin(Instant::now() + QUORUM_TIMEOUT).await?;
        Ok(Box::pin(stream::unfold(pieces, |mut pieces| async move {
            let piece = pieces.recv().await?;
            let piece = piece
                .map(|data| v1::BackupPiece { data })
                .map_err(Status::internal);
            Some((piece, pieces))
        })))
    }
}
