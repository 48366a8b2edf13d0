//! TriggerSnapshot: writes a Raft snapshot on the node that receives the call.

use crate::TRANSFER_TIMEOUT;
use crate::call::AdminCall;
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use tokio::time::Instant;

impl AdminCall {
    /// Writes a snapshot, and returns its log index and size.
    pub(crate) async fn trigger_snapshot(
        &self,
        _: v1::TriggerSnapshotRequest,
    ) -> Result<v1::TriggerSnapshotResponse, OperationError> {
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        self.raft.trigger_snapshot(deadline).await?;
        let status = self.raft.status();
        Ok(v1::TriggerSnapshotResponse {
            snapshot_index: status.snapshot_index.unwrap_or(0),
            purged_index: status.purged_index.unwrap_or(0),
            snapshot_bytes: status.snapshot_bytes,
        })
    }
}
