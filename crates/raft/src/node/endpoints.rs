//! Collects the URLs at which other regions reach this region's voters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::Node;
use crate::type_config::NodeId;

/// Timeout for a member to report its URL.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Queries every voter for its advertised URL. It is `None` for a voter that does not respond.
    /// Learners are left out, because they may be too far behind to serve.
    pub async fn advertised_endpoints(&self) -> BTreeMap<NodeId, Option<String>> {
        let core = &self.inner.core;
        let membership = Arc::clone(&core.observed.membership.borrow());
        let queries = membership.voter_ids().map(|voter| async move {
            let advertised = if voter == self.node_id() {
                Some(core.advertise.clone())
            } else if let Some(peer) = core.peer(voter) {
                let identified = peer.identify(RESPONSE_TIMEOUT).await;
                identified.ok().map(|found| found.advertise)
            } else {
                None
            };
            (voter, advertised)
        });
        join_all(queries).await.into_iter().collect()
    }
}
