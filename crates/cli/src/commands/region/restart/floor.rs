//! Refuses a restart in a region that is below the floor, or that has such a peer.
//!
//! A node of this release would not serve there, or would stop replicating to that peer. A script that restarts one
//! node after another would then take the region down, or cut it off.

use std::collections::BTreeMap;

use kms_diagnosis::RequiredUpgrade;
use kms_proto::admin::v1::{ListRegionPairsRequest, PeerHealth, RegionGreeting, RegionStatusResponse};
use kms_proto::floor::PREVIOUS_RELEASE;

use super::rules::fault;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::session::{Session, TIMEOUT};

/// Checks the restart of the node `id`, given the responses of the region's nodes.
pub(super) async fn check(
    session: &Session,
    id: u64,
    nodes: &[&RegionStatusResponse],
) -> Result<(), Failure> {
    // An old node that its region has left behind needs the restart in order to catch up.
    if let Some(upgrade) = RequiredUpgrade::of_region(nodes).filter(|upgrade| upgrade.is_region_below_floor) {
        return Err(refusal(id, &[upgrade]));
    }

    let upgrades: Vec<RequiredUpgrade> = peer_levels(session, nodes)
        .await?
        .into_iter()
        .filter_map(|(peer, level)| RequiredUpgrade::of_peer(&peer, level?))
        .collect();
    if upgrades.is_empty() {
        Ok(())
    } else {
        Err(refusal(id, &upgrades))
    }
}

/// Returns the highest known level of each peer. It omits lost peers, which may never return to be upgraded.
async fn peer_levels(
    session: &Session,
    nodes: &[&RegionStatusResponse],
) -> Result<BTreeMap<String, Option<u32>>, Failure> {
    let views: Vec<&PeerHealth> = nodes
        .iter()
        .flat_map(|node| &node.health)
        .flat_map(|health| &health.peers)
        .collect();

    let mut levels: BTreeMap<String, Option<u32>> = BTreeMap::new();
    for peer in views.into_iter().filter(|peer| !peer.lost) {
        let level = levels.entry(peer.region.clone()).or_default();
        *level = peer.feature_level.max(*level);
    }

    // Nodes of the previous release report the levels only with their pairs, which needs a node that works.
    let can_list_pairs = nodes.iter().any(|node| fault(node).is_none());
    if levels.values().all(Option::is_some) || !can_list_pairs {
        return Ok(levels);
    }

    let pairs = match session.admin(TIMEOUT)?.call(ListRegionPairsRequest {}).await {
        Ok(response) => response.pairs,
        Err(failure) if failure.exit_code() == ExitCode::Unavailable => {
            return Err(Failure::NodeNotReady(format!(
                "cannot check the peer regions: {failure}"
            )));
        }
        Err(failure) => return Err(failure),
    };
    for pair in pairs {
        if let (Some(identity), Some(heartbeat)) = (pair.identity, pair.greeting)
            && let Some(level) = levels.get_mut(&identity.name)
        {
            *level = reported_level(&heartbeat).max(*level);
        }
    }
    Ok(levels)
}

/// The level is 0 until the peer has responded. It stays 0 for a peer at level 1, which responds without one.
fn reported_level(heartbeat: &RegionGreeting) -> Option<u32> {
    let is_running = heartbeat.last_heard_at.is_some() && heartbeat.problem.is_none();
    match heartbeat.feature_level {
        0 => is_running.then_some(1),
        level => Some(level),
    }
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
