//! Backups that operators request. Each continues without its caller, and a repeated call waits for the same backup.

use super::findings::lock;
use super::{Backups, StoreError};
use kms_proto::admin::v1::StoreBackupResponse;
use std::sync::Arc;
use tokio::sync::watch;

/// The number of recent requests that a repeated call can find.
const REQUESTS_MAX: usize = 16;

/// A backup that is being written, or its result.
#[derive(Clone)]
pub struct RequestedBackup(watch::Receiver<Option<Result<StoreBackupResponse, String>>>);

impl RequestedBackup {
    /// Waits until the backup has been written and read back.
    ///
    /// # Errors
    /// Returns the reason why no backup was stored.
    pub async fn outcome(&mut self) -> Result<StoreBackupResponse, String> {
        let finished = self.0.wait_for(Option::is_some).await;
        let outcome = finished.ok().and_then(|outcome| (*outcome).clone());
        outcome.unwrap_or_else(|| Err("the backup task failed".to_owned()))
    }
}

impl Backups {
    /// Starts a backup, or returns the one that was requested with the same token.
    pub fn request_backup(self: Arc<Self>, token: Option<&str>) -> RequestedBackup {
        let mut requests = lock(&self.requests);
        if let Some((_, backup)) = requests.iter().find(|(known, _)| Some(known.as_str()) == token) {
            return backup.clone();
        }

        let (sender, receiver) = watch::channel(None);
        let backup = RequestedBackup(receiver);
        if let Some(token) = token {
            requests.push_front((token.to_owned(), backup.clone()));
            requests.truncate(REQUESTS_MAX);
        }

        let backups = Arc::clone(&self);
        tokio::spawn(Box::pin(async move {
            let outcome = backups.write_and_prune().await;
            let outcome = outcome.inspect_err(|error| tracing::error!(%error, "the requested backup failed"));
            sender.send_replace(Some(outcome.map_err(|error| error.to_string())));
        }));
        backup
    }

    async fn write_and_prune(&self) -> Result<StoreBackupResponse, StoreError> {
        let written = self.write_checked().await?;
        let pruned = self.prune().await;
        Ok(StoreBackupResponse {
            location: written.location.to_string(),
            size_bytes: written.bytes,
            node_id: self.config.node_id,
            warning: pruned
                .err()
                .map(|error| format!("older backups were kept: {error}")),
        })
    }
}
