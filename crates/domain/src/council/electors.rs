//! The order of failover, the regions that must yield before a copy becomes primary, and the epochs that a
//! yield names.

use crate::State;
use crate::model::council::{CouncilMember, Resolution};
use crate::vocabulary::{Epoch, RegionName, first_counter};

impl State {
    /// The step that one member signs when it yields a key's role to another one under a resolution.
    pub fn yielded_step(&self, resolution: u64, by: &RegionName, to: &RegionName) -> Option<(Epoch, Epoch)> {
        let resolution = self.resolution(resolution)?;
        let (by, to) = (resolution.motion.member(by)?, resolution.motion.member(to)?);
        Some((yielded_epoch(resolution, by), taken_epoch(resolution, to)))
    }
}

/// Whether `one` goes before `other` in the order of succession. Members that came later go last, by name.
pub(crate) fn precedes(resolution: &Resolution, one: &RegionName, other: &RegionName) -> bool {
    let place = |region: &RegionName| {
        let order = &resolution.motion.order;
        order
            .iter()
            .position(|name| name == region)
            .unwrap_or(order.len())
    };
    (place(one), one) < (place(other), other)
}

/// Whose word a region needs before it takes a role under a resolution: every member's that is not lost, or has founded the council anew
/// with it; a lost region also needs that of the lost ones that go before it. Who became a member later has no say, and takes no role; who was dismissed since has none
/// any more, even if it was admitted again.
pub(crate) fn electors_of<'a>(
    state: &'a State,
    resolution: &'a Resolution,
    claimant: &'a RegionName,
) -> impl Iterator<Item = &'a CouncilMember> {
    let lost = |name: &RegionName| resolution.motion.leaves_out(name);
    resolution.motion.members.iter().filter(move |member| {
        let later = (resolution.number + 1..).map_while(|number| state.resolution(number));
        member.region != *claimant
            && later
                .into_iter()
                .all(|later| later.motion.members.contains(member))
            && (!lost(&member.region) || (lost(claimant) && precedes(resolution, &member.region, claimant)))
    })
}

/// Those of this region, under the newest resolution.
pub(crate) fn electors(state: &State) -> Vec<&RegionName> {
    let newest = state.region().zip(state.newest_loss());
    let electors = newest
        .into_iter()
        .flat_map(|(region, newest)| electors_of(state, newest, &region.name));
    electors.map(|member| &member.region).collect()
}

/// What a member signs away when it yields: the last epoch before a resolution's generation, as if it had that. No planned move
/// counts so far.
pub(crate) fn yielded_epoch(resolution: &Resolution, member: &CouncilMember) -> Epoch {
    Epoch {
        counter: first_counter(resolution.number).saturating_sub(1),
        region: member.region.clone(),
        incarnation: member.incarnation,
    }
}

/// The epoch that a member takes under a resolution.
pub(crate) fn taken_epoch(resolution: &Resolution, member: &CouncilMember) -> Epoch {
    Epoch {
        counter: first_counter(resolution.number),
        region: member.region.clone(),
        incarnation: member.incarnation,
    }
}
