//! Distinguishes a node that restarts in a running region from one whose whole region was down.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;

use super::Node;

/// Timeout for a member to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Records that this node has finished waiting for other regions.
    pub fn record_start(&self) {
        self.inner.core.is_starting.store(false, Ordering::Relaxed);
    }

    /// Whether another voter has done so.
    pub async fn has_started_member(&self) -> bool {
        let core = &self.inner.core;
        let membership = Arc::clone(&core.observed.membership.borrow());
        let others = membership.voter_ids().filter(|voter| *voter != self.node_id());

        let queries = others
            .filter_map(|voter| core.peer(voter))
            .map(|peer| async move {
                let identified = peer.identify(RESPONSE_TIMEOUT).await;
                identified.is_ok_and(|found| !found.is_starting)
            });
        join_all(queries).await.contains(&true)
    }
}
