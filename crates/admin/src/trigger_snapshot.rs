//! TriggerSnapshot: writes a Raft snapshot on the node that receives the call.

use crate::TRANSFER_TIMEOUT;
use crate::call::AdminCall;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a snapshot waits for the archiver, which uploads a change within a second.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(5);

impl AdminCall {
    /// Writes a snapshot, and returns its log index and size.
    pub(crate) async fn trigger_snapshot(
        &self,
        _: v1::TriggerSnapshotRequest,
    ) -> Result<v1::TriggerSnapshotResponse, OperationError> {
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        let archived = self.await_archived_index().await;
        self.raft
            .snapshot_and_purge(archived.unwrap_or(u64::MAX), deadline)
            .await?;

        let status = self.raft.status();
        Ok(v1::TriggerSnapshotResponse {
            snapshot_index: status.snapshot_index.unwrap_or(0),
            purged_index: status.purged_index.unwrap_or(0),
            snapshot_bytes: status.snapshot_bytes,
        })
    }

    /// Waits until the backup store has every change so far, and returns its last entry. Purging a later one would force
    /// a full backup. Returns `None` without a working store, because the operator may need the disk space anyway.
    async fn await_archived_index(&self) -> Option<u64> {
        let view = self.raft.view();
        let region = view.state.region()?;
        if self.backups.is_none() || region.fenced || region.covered_at.is_none() {
            return None;
        }
        let last_change = view.last_change_index;
        drop(view);

        let mut views = self.raft.watch_views();
        let archived = views.wait_for(|view| view.state.covered_index() >= last_change);
        let view = timeout(ARCHIVE_TIMEOUT, archived).await.ok()?.ok()?;
        Some(view.state.covered_index())
    }
}
