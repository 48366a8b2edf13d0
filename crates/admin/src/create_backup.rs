//! CreateBackup streams a backup file to the operator, at the pace at which the client reads it. StoreBackup
//! writes one to the location of the scheduled backups.

use crate::TRANSFER_TIMEOUT;
use crate::call::{AdminCall, PROGRESS_INTERVAL, QUORUM_TIMEOUT};
use futures_util::{Stream, stream};
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_tasks::backup::BackupCreator;
use std::pin::Pin;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

/// The response stream.
pub(crate) type Pieces = Pin<Box<dyn Stream<Item = Result<v1::BackupPiece, Status>> + Send>>;

impl AdminCall {
    /// Starts a backup that contains every acknowledged change.
    pub(crate) async fn create_backup(&self, _: v1::CreateBackupRequest) -> Result<Pieces, OperationError> {
        self.await_missed_revocations().await?;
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

        let mut backup = Arc::clone(&backups).request_backup(self.progress_token.as_deref());
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        while Instant::now() < deadline {
            let report_at = deadline.min(Instant::now() + PROGRESS_INTERVAL);
            if let Ok(outcome) = timeout_at(report_at, backup.outcome()).await {
                return outcome.map_err(|reason| {
                    KmsError::DependencyTimeout(format!("node {node_id} did not store a backup: {reason}"))
                        .into()
                });
            }
            self.report_backup_progress()?;
        }

        Err(OperationError::Timeout(format!(
            "node {node_id} is still writing the backup; `kmsctl status` shows its age when it is complete"
        )))
    }

    /// Ends the call with a report if this node's work on a large backup is advancing, and the client accepts that.
    pub(crate) fn report_backup_progress(&self) -> Result<(), OperationError> {
        match self
            .backups
            .as_ref()
            .and_then(|backups| backups.current_progress())
        {
            Some(progress) if self.progress_token.is_some() => {
                let node_id = self.config.node_id;
                Err(OperationError::in_progress(format!(
                    "node {node_id} is {progress}"
                )))
            }
            _ => Ok(()),
        }
    }
}
