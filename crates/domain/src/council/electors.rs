//! The order of failover, the regions that must yield before a copy becomes primary, and the epochs that a
//! yield names.

use crate::State;
use crate::feature_level::IMPLIED_YIELDS_LEVEL;
use crate::model::council::{CouncilMember, Resolution};
use crate::vocabulary::{Epoch, RegionName, first_counter};

impl State {
    /// The pair of epochs that member `by` signs when it yields to member `to` under `resolution`. `None` if
    /// the resolution or either member is unknown.
    pub fn yielded_step(&self, resolution: u64, by: &RegionName, to: &RegionName) -> Option<(Epoch, Epoch)> {
        let resolution = self.resolution(resolution)?;
        let by = resolution.motion.member(by)?;
        let to = resolution.motion.member(to)?;
        Some((yielded_epoch(resolution, by), taken_epoch(resolution, to)))
    }
}

/// Whether `one` precedes `other` in the failover order. Members that joined later come last, by name.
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

/// The members whose yields `claimant` needs to take a primary role under `resolution`.
///
/// These are all other members that are not lost; the founders of a re-formed council count as not lost. A
/// lost claimant also needs the lost members that precede it. A member that joined later is not an elector
/// and takes no role. A member that was dismissed or replaced since is not an elector either, even if it was
/// admitted again.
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

/// This region's electors under the newest resolution that declared a region lost.
pub(crate) fn electors(state: &State) -> Vec<&RegionName> {
    let newest = state.region().zip(state.newest_loss());
    let electors = newest
        .into_iter()
        .flat_map(|(region, newest)| electors_of(state, newest, &region.name));
    electors.map(|member| &member.region).collect()
}

/// Those of this region's electors whose yields go without saying.
///
/// A witness has no copy of any key, so it would yield to every claim, and asking it would cost a round trip and a
/// signature for each key. A site below this level still needs that signature, and has no exchange with this one.
pub(crate) fn implied_electors(state: &State) -> Vec<&RegionName> {
    let mut sites = state.sites().filter(|site| state.is_member(&site.name));
    if !state.has_level(IMPLIED_YIELDS_LEVEL) || !sites.all(|site| state.exchange(&site.name).is_some()) {
        return Vec::new();
    }

    let mut witnesses = electors(state);
    witnesses.retain(|elector| state.is_witness(elector));
    witnesses
}

/// The source epoch of a member's yield: the last counter before the resolution's generation. This lets a
/// yield use the format of a handover proof. No real epoch reaches that counter.
pub(crate) fn yielded_epoch(resolution: &Resolution, member: &CouncilMember) -> Epoch {
    Epoch {
        counter: first_counter(resolution.number).saturating_sub(1),
        region: member.region.clone(),
        incarnation: member.incarnation,
    }
}

/// The epoch at which a member becomes primary under a resolution: the first of that generation.
pub(crate) fn taken_epoch(resolution: &Resolution, member: &CouncilMember) -> Epoch {
    Epoch {
        counter: first_counter(resolution.number),
        region: member.region.clone(),
        incarnation: member.incarnation,
    }
}
