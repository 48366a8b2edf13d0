//! Lifts the fence of a restored region once its peers have sent everything that it missed.

use kms_domain::model::command::LiftFence;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, State};
use tokio::time::{Instant, sleep};

use crate::driver::council::propose;
use crate::driver::parcels::{compare_records, uncompared_partner};
use crate::driver::{Handle, HeartbeatResponse, Shared};

/// Lifts this region's fence if it waits for nothing else and every peer has sent all its pending records.
pub(super) async fn lift_fence(shared: &Shared, state: &State) {
    let Some(region) = state.region().filter(|region| region.fenced) else {
        return;
    };
    if state.fence_reason().is_some() || !unfinished_peers(shared, state).is_empty() {
        return;
    }

    // The comparison may list revocations that hold the fence, so the next round starts again.
    if let Some(partner) = uncompared_partner(shared, state) {
        if let Err(error) = Box::pin(compare_records(shared, state, partner)).await {
            tracing::warn!(partner = %partner.name, %error, "failed to fetch the partner's records of this region's keys");
            sleep(shared.limits.heartbeat_timeout).await;
        }
        return;
    }

    let deadline = Instant::now() + shared.limits.region_timeout;
    let command = Command::LiftFence(LiftFence { alone: false });
    match propose(shared, command, deadline).await {
        Ok(_) => {
            tracing::info!(region = %region.name, "the region has caught up and is no longer fenced")
        }
        Err(error) => tracing::warn!(%error, "failed to lift the fence; the region stays fenced"),
    }
}

/// Returns the peers that have not confirmed that they have nothing left to send. Lost regions are not
/// awaited.
fn unfinished_peers(shared: &Shared, state: &State) -> Vec<RegionName> {
    let newest = state.newest_resolution().map_or(0, |newest| newest.number);
    let has_sent_all = |region: &RegionName| {
        let heartbeat = shared
            .heartbeats
            .of(region)
            .filter(|heartbeat| heartbeat.problem.is_none());
        let response = heartbeat.and_then(|heartbeat| heartbeat.response);
        let is_up_to_date =
            |response: &HeartbeatResponse| response.newest_resolution == newest || !state.is_member(region);
        response.is_some_and(|response| {
            is_up_to_date(&response) && response.pending_records == 0 && !response.has_former_blocks
        })
    };

    // A re-created site has just adopted all earlier losses, but has not recorded the returns that followed them.
    let may_have_returned = |region: &RegionName| {
        let was_lost_last = state
            .newest_loss()
            .is_some_and(|loss| loss.motion.leaves_out(region));
        let is_running = shared.heartbeats.of(region).is_some_and(|last| last.is_running());
        state.is_awaiting_its_keys() && state.is_member(region) && (is_running || !was_lost_last)
    };
    let is_awaited = |region: &RegionName| !state.is_lost(region) || may_have_returned(region);

    let peers = state.peers().map(|peer| &peer.name);
    let others = peers.filter(|region| is_awaited(region) && !has_sent_all(region));
    others.cloned().collect()
}

impl Handle {
    /// Returns the peers that this restored region is still waiting for before it lifts its fence.
    pub fn awaited_peers(&self) -> Vec<RegionName> {
        let state = self.shared.region.state();
        let mut peers = unfinished_peers(&self.shared, &state);
        let uncompared = uncompared_partner(&self.shared, &state)
            .filter(|_| peers.is_empty() && state.check_fence().is_err());
        peers.extend(uncompared.map(|partner| partner.name.clone()));
        peers
    }
}
