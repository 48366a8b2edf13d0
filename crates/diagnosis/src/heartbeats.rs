//! Decides whether the peers' heartbeats are new enough to vouch for a region that the observer cannot reach.
//!
//! A region that has just stopped has still answered its last heartbeat. Only a heartbeat that succeeds after the
//! observer's own query has failed shows that the fault is on the observer's side.

use std::collections::BTreeSet;

use crate::topology::Topology;
use crate::{Observations, Reachability};

/// Returns the contexts to query again, because their regions vouch for another with a heartbeat that is too old.
///
/// `waited_ms` is the time from the failed queries to the newest query of the other contexts.
pub fn contexts_with_stale_heartbeats(observations: &Observations, waited_ms: u64) -> BTreeSet<String> {
    let topology = Topology::new(observations);
    let mut contexts = BTreeSet::new();

    for region in &topology.regions {
        let has_failed = !region.failures.is_empty() && region.reachability() != Reachability::Denied;
        if !has_failed || region.has_quorum() || !topology.is_reached_as_paired(region) {
            continue;
        }

        let links = topology.links_to(region);
        let is_confirmed = links
            .iter()
            .flat_map(|link| link.from.node_health())
            .flat_map(|(_, health)| &health.peers)
            .filter(|view| view.region == region.name && view.problem.is_none())
            .any(|view| view.last_heard_ms.is_some_and(|ms| ms < waited_ms));
        if !is_confirmed {
            let of_peers = links.iter().flat_map(|link| &link.from.contexts);
            contexts.extend(of_peers.map(|context| context.name.clone()));
        }
    }
    contexts
}
