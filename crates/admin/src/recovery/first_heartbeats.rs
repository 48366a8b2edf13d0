//! Delays the calls that depend on which regions are reachable until this node has contacted them.

use std::sync::Arc;
use std::time::Duration;

use crate::call::AdminCall;
use kms_domain::vocabulary::RegionName;
use kms_platform::errors::OperationError;
use kms_raft::View;
use tokio::time::Instant;

/// How long a region has for its first response. This allows for one heartbeat that times out, and another.
const FIRST_RESPONSE_WITHIN: Duration = Duration::from_secs(4);

/// How often a waiting call checks the heartbeats.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl AdminCall {
    /// Returns the current state, once every paired region has responded to this node or has had the time to.
    ///
    /// This waits only just after a start or a pairing, when a running region would count as unreachable.
    pub(crate) async fn view_after_first_heartbeats(&self) -> Result<Arc<View>, OperationError> {
        let deadline = Instant::now() + FIRST_RESPONSE_WITHIN;
        loop {
            let view = self.view().await?;
            let is_known = view.state.peers().all(|peer| self.knows_reachability(&peer.name));
            if is_known || Instant::now() >= deadline {
                return Ok(view);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn knows_reachability(&self, region: &RegionName) -> bool {
        self.replication.heartbeat(region).is_some_and(|heartbeat| {
            heartbeat.last_response_at.is_some() || heartbeat.silent_for >= FIRST_RESPONSE_WITHIN
        })
    }
}
