//! Refuses a restart in a region that is below the floor, or that has such a peer.
//!
//! A node of this release would not serve there, or would stop replicating to that peer. A script that restarts one
//! node after another would then take the region down, or cut it off.

use std::collections::BTreeMap;

use kms_diagnosis::RequiredUpgrade;
use kms_proto::admin::v1::RegionStatusResponse;
use kms_proto::floor::PREVIOUS_RELEASE;

use crate::failure::Failure;

/// Checks the restart of the node `id`, given the responses of the region's nodes.
pub(super) fn check(id: u64, nodes: &[&RegionStatusResponse]) -> Result<(), Failure> {
    // An old node that its region has left behind needs the restart in order to catch up.
    if let Some(upgrade) = RequiredUpgrade::of_region(nodes).filter(|upgrade| upgrade.is_region_below_floor) {
        return Err(refusal(id, &[upgrade]));
    }

    let upgrades: Vec<RequiredUpgrade> = peer_levels(nodes)
        .into_iter()
        .filter_map(|(peer, level)| RequiredUpgrade::of_peer(&peer, level?))
        .collect();
    if upgrades.is_empty() {
        Ok(())
    } else {
        Err(refusal(id, &upgrades))
    }
}

/// Returns the highest known level of each peer, which is `None` until the peer has responded. It omits lost
/// peers, which may never return to be upgraded.
fn peer_levels(nodes: &[&RegionStatusResponse]) -> BTreeMap<String, Option<u32>> {
    let views = nodes
        .iter()
        .flat_map(|node| &node.health)
        .flat_map(|health| &health.peers);

    let mut levels: BTreeMap<String, Option<u32>> = BTreeMap::new();
    for peer in views.filter(|peer| !peer.lost) {
        let level = levels.entry(peer.region.clone()).or_default();
        *level = peer.feature_level.max(*level);
    }
    levels
}

fn refusal(id: u64, upgrades: &[RequiredUpgrade]) -> Failure {
    let reasons: Vec<String> = upgrades
        .iter()
        .map(|upgrade| format!("{} {}", upgrade.summary, upgrade.step))
        .collect();
    Failure::RestartRefused(format!(
        "node {id} is not safe to restart. {} To check a restart that installs {PREVIOUS_RELEASE}, use the kmsctl \
         of that release.",
        reasons.join(" ")
    ))
}
