//! Records the return of a lost region, which gives it back its callers and its vote.

use std::time::Duration;

use kms_domain::council::is_known_as;
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, State};
use kms_proto::automatic_failover::REQUESTER;
use tokio::time::Instant;

use crate::driver::council::propose;
use crate::driver::{Handle, Shared};

/// How long a site must work after an automatic failover before it has returned. Each further recent failover doubles
/// that, so a site that keeps failing stays lost, and its successor keeps creating its keys.
const FIRST_PROBATION: Duration = Duration::from_secs(10);

/// A site on probation is no replica that changes wait for, so the longest probation is about five minutes.
const DOUBLINGS_MAX: u32 = 5;

/// Earlier failovers count only if they were this recent.
const RECENT_MS: u64 = 7 * 86_400_000;

/// The number of a region's recent automatic failovers. It is zero unless its newest failover was automatic.
pub fn automatic_failovers(state: &State, region: &RegionName) -> u32 {
    let numbers = state.loss(region).into_iter().flat_map(|loss| &loss.resolutions);
    let mut motions = numbers
        .rev()
        .filter_map(|number| Some(&state.resolution(*number)?.motion));
    let Some(newest) = motions.next().filter(|motion| motion.operator == REQUESTER) else {
        return 0;
    };

    let earlier = motions
        .take_while(|motion| newest.time.since_ms(motion.time) < RECENT_MS)
        .filter(|motion| motion.operator == REQUESTER);
    u32::try_from(earlier.count() + 1).unwrap_or(u32::MAX)
}

/// Records the return of each lost region that has worked for long enough.
pub(super) async fn record_returns(shared: &Shared, state: &State) {
    // A witness serves no caller, so it has no reason to wait. Nor has a site that learns late of an earlier failover.
    let is_site = state.region().is_some_and(|own| !own.is_witness);

    for loss in state.losses() {
        let is_newest = loss.resolutions.last() == Some(&state.newest_resolution_number());
        let probation = match automatic_failovers(state, &loss.region).checked_sub(1) {
            Some(earlier) if is_site && is_newest => FIRST_PROBATION * (1 << earlier.min(DOUBLINGS_MAX)),
            _ => Duration::ZERO,
        };
        record_return(shared, state, &loss.region, probation).await;
    }
}

impl Handle {
    /// Records the return of a lost region that works, however briefly it has. An operator's failback decides that.
    pub async fn end_probation(&self, region: &RegionName) {
        record_return(&self.shared, &self.shared.region.state(), region, Duration::ZERO).await;
    }
}

/// Records a return once the region's heartbeat shows that it has adopted the resolution that declared it lost. From then
/// on it no longer acts as a primary for its former keys.
async fn record_return(shared: &Shared, state: &State, region: &RegionName, probation: Duration) {
    // A restored region that is paired again responds too, but it is no member until its readmission.
    let mut members = state.council().iter();
    let is_member = members.any(|member| member.region == *region && is_known_as(state, member));
    let is_awaited = state.is_lost(region) && is_member && !state.is_retiring(region);
    let Some(loss) = state.loss(region).filter(|_| is_awaited) else {
        return;
    };

    let heartbeat = shared.heartbeats.of(region);
    let steady = heartbeat.filter(|heartbeat| heartbeat.works_for.is_some_and(|time| time >= probation));
    let lost_by = loss.resolutions.last().copied().unwrap_or(u64::MAX);
    let has_adopted = steady
        .and_then(|heartbeat| heartbeat.response)
        .is_some_and(|response| {
            (lost_by..=state.newest_resolution_number()).contains(&response.newest_resolution)
                && !response.disagrees(state)
        });
    if !has_adopted {
        return;
    }

    let deadline = Instant::now() + shared.limits.region_timeout;
    match propose(shared, Command::NoteReturn(region.clone()), deadline).await {
        Ok(_) => tracing::info!(peer = %region, "a lost region has returned"),
        Err(error) => tracing::debug!(peer = %region, %error, "failed to record a lost region's return"),
    }
}
