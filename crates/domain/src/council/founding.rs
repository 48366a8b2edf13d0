//! A council is founded anew when most of its members were restored at once: none is left who could vote on their return, nor tell
//! what they have missed. Those that were restored decide it together, by a resolution that follows the newest that any of them holds.
//!
//! It names every member lost, so that it ends all that the former lives have decided, and none of them goes on. The founders take part
//! from the first moment: each is asked what it holds before another one decides for a key, as if it had never been away.

use super::{CouncilMember, Motion, own, refuse};
use crate::feature_level::FOUNDING_LEVEL;
use crate::vocabulary::RegionName;
use crate::{KmsError, State};

impl Motion {
    /// Whether restored regions found the council anew with it.
    pub const fn founds_anew(&self) -> bool {
        !self.founders.is_empty()
    }

    /// Whether it names a region lost that has not founded the council anew with it: nothing waits for what that one holds.
    pub fn leaves_out(&self, region: &RegionName) -> bool {
        self.lost.contains(region) && !self.founders.contains(region)
    }

    /// Among whom the votes are counted, given the members before: where the council is new, or founded anew, those afterwards.
    pub fn electorate<'a>(&'a self, before: &'a [CouncilMember]) -> &'a [CouncilMember] {
        match before.is_empty() || self.founds_anew() {
            true => &self.members,
            false => before,
        }
    }
}

impl State {
    /// Whether this region can found the council anew with others: it was restored, and has not got back its place.
    pub fn may_found_council(&self) -> bool {
        let is_restored =
            |region: &crate::rows::Region| region.as_of.is_some() && region.doubted_by.is_empty();
        let restored = self.region().is_some_and(|region| is_restored(region));
        restored && !self.is_council_member() && self.has_level(FOUNDING_LEVEL)
    }

    /// Whether a region was lost when a council was founded anew: nobody may have remembered since then what had its home there.
    pub(crate) fn was_lost_with_all(&self, region: &RegionName) -> bool {
        let losing = self.loss(region).into_iter().flat_map(|loss| &loss.resolutions);
        let mut losing = losing.filter_map(|number| self.resolution(*number));
        losing.any(|resolution| resolution.motion.founds_anew())
    }

    /// Whether this life of the region has founded the council anew. Nobody knows more than the founders then, so that what each decides
    /// counts, behind the fence, too: they would wait for each other otherwise. So it stays if one is named lost before its fence falls.
    pub fn has_founded_council(&self) -> bool {
        let Some((own, loss)) = self.region().and_then(|own| Some((own, self.loss(&own.name)?))) else {
            return false;
        };
        let mut losing = loss
            .resolutions
            .iter()
            .filter_map(|number| self.resolution(*number));
        let is_founder = |motion: &Motion| {
            let member = motion.member(&own.name);
            motion.founders.contains(&own.name)
                && member.is_some_and(|member| member.incarnation == own.incarnation)
        };
        losing.any(|resolution| is_founder(&resolution.motion)) && self.is_readmitted()
    }
}

/// Refuses to found the council anew otherwise than together with all that were restored, and where those that were not could still
/// decide something.
pub(super) fn check_founding(
    state: &State,
    before: &[CouncilMember],
    motion: &Motion,
) -> Result<(), KmsError> {
    let own = &own(state)?.name;
    if !state.may_found_council() || !motion.founders.contains(own) {
        return refuse(format!(
            "{own} founds no council anew: it was not restored, or has its place in one"
        ));
    }
    let second = motion.second_operator.as_ref();
    if second.is_none_or(|second| second.is_empty() || *second == motion.operator) {
        return refuse("a council is founded anew by two operators".into());
    }
    let names = |members: &[CouncilMember]| -> Vec<RegionName> {
        members.iter().map(|member| member.region.clone()).collect()
    };
    let members = names(&motion.members);
    if members != motion.lost || !(before.is_empty() || members == names(before)) {
        return refuse(
            "a council that is founded anew has the members that it had, and all were lost".into(),
        );
    }
    let renewed = motion.admitted(before).map(|member| &member.region);
    if !renewed.eq(&motion.founders) {
        return refuse("the founders are those members that were restored, and no others".into());
    }
    if motion.founders.len() * 2 < members.len() {
        return refuse(format!(
            "{} of {} regions were restored, and the others could decide without them: restore more of them first",
            motion.founders.len(),
            members.len()
        ));
    }
    let mut ordered = motion.order.clone();
    ordered.sort();
    let leaves_out = |region: &RegionName| motion.leaves_out(region);
    if ordered != members || !motion.order.is_sorted_by_key(leaves_out) {
        return refuse("the order of succession has all members, each once, and the founders first".into());
    }
    Ok(())
}
