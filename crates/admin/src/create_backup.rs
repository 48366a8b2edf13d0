//! CreateBackup streams a backup file to the operator, at the pace at which the client reads it. StoreBackup
//! writes one to the location of the scheduled backups.

use crate::TRANSFER_TIMEOUT;
use crate::call::{AdminCall, QUORUM_TIMEOUT};
use futures_util::{Stream, stream};
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_tasks::backup::{BackupCreator, StoreError};
use std::pin::Pin;
use tokio::time::Instant;
use tonic::Status;

/// The response stream.
pub(crate) type Pieces = Pin<Box<dyn Stream<Item = Result<v1::BackupPiece, Status>> + Send>>;

impl AdminCall {
    /// Starts a backup that contains every acknowledged change.
    pub(crate) async fn create_backup(&self, _: v1::CreateBackupRequest) -> Result<Pieces, OperationError> {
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

    /// Writes a backup as the schedule would. It continues even if the caller stops waiting.
    pub(crate) async fn store_backup(
        &self,
        _: v1::StoreBackupRequest,
    ) -> Result<v1::StoreBackupResponse, OperationError> {
        let node_id = self.config.node_id;
        let backups = self.backups.clone().ok_or_else(|| {
            KmsError::UnsupportedOperation(format!(
                "node {node_id} has no [backup] section in its configuration; add one, or use --out FILE"
            ))
        })?;

        // A node that lags must not mistake the region for an unfenced one.
        self.view().await?;
        let creator = BackupCreator::new(&self.raft, &self.keyring, self.seals.store(), &self.clock);
        if !creator.is_state_current() {
            let reason = "the region is fenced or not bootstrapped, so its state must not become the newest \
                          stored backup; use --out FILE";
            return Err(KmsError::UnsupportedOperation(reason.to_owned()).into());
        }

        let storing = tokio::spawn(Box::pin(async move {
            let written = backups.write_checked().await;
            let written =
                written.inspect_err(|error| tracing::error!(%error, "the requested backup failed"))?;
            let pruned = backups.prune().await;
            Ok::<_, StoreError>(v1::StoreBackupResponse {
                location: written.location.to_string(),
                size_bytes: written.bytes,
                node_id,
                warning: pruned
                    .err()
                    .map(|error| format!("older backups were kept: {error}")),
            })
        }));

        match tokio::time::timeout(TRANSFER_TIMEOUT, storing).await {
            Ok(Ok(Ok(response))) => Ok(response),
            Ok(Ok(Err(error))) => Err(KmsError::DependencyTimeout(format!(
                "node {node_id} did not store a backup: {error}"
            ))
            .into()),
            Ok(Err(error)) => Err(KmsError::Internal(format!("the backup task failed: {error}")).into()),
            Err(_) => Err(OperationError::Timeout(format!(
                "node {node_id} is still writing the backup; `kmsctl status` shows its age when it is complete"
            ))),
        }
    }
}
