//! Decides whether this region may vote for, consent to or adopt a resolution.

use crate::feature_level::{ENDED_INCARNATIONS_LEVEL, READMISSION_LEVEL, RETIREMENT_LEVEL};
use crate::limits::{ACCOUNTS_PER_FAILBACK_MAX, COUNCIL_MEMBERS_MAX, REASON_CHARS_MAX};
use crate::model::council::{CouncilMember, Failback, Motion, Resolution};
use crate::rules::region::current_region;
use crate::vocabulary::RegionName;
use crate::{KmsError, State};

impl State {
    /// Why this region must not adopt a resolution that a peer sent, as a message for operators. A member
    /// rejects a break-glass resolution that it did not vote for, and a re-forming of the council that left
    /// it out.
    pub fn reason_to_reject(&self, resolution: &Resolution) -> Option<String> {
        let own = &self.region()?.name;
        if resolution.motion.reforms_council() && self.is_council_member() {
            return Some(format!(
                "resolution {} re-formed the council without this incarnation of {own}: restore the region \
                 (`kmsd restore --from-survivor`), then readmit it",
                resolution.number
            ));
        }
        let took_part = resolution.votes.iter().any(|vote| vote.region == *own);
        // A region that is admitted later accepts the council's history as it is.
        (resolution.motion.is_break_glass() && !took_part && self.is_council_member()).then(|| {
            let kept_region = resolution
                .motion
                .order
                .first()
                .map_or("", |region| region.as_str());
            format!(
                "resolution {} was decided without a majority: an operator must resolve the split brain in \
                 {own} (`kmsctl disaster settle --keep {kept_region}`)",
                resolution.number
            )
        })
    }

    /// Whether this incarnation was dismissed while it was lost, and so can never rejoin. Its copies were
    /// removed from all replica sets, so it would never receive the changes that it missed.
    pub fn was_dismissed_while_lost(&self, member: &CouncilMember) -> bool {
        let Some(loss) = self.loss(&member.region) else {
            return false;
        };
        let resolutions = self.resolutions.values().rev();
        let mut incarnations = resolutions.filter_map(|r| r.motion.member(&member.region));
        let was_recreated = incarnations.next().is_some_and(|last| last != member);
        let mut losing = loss.resolutions.iter();
        let was_lost = losing.any(|number| self.last_member(&member.region, *number) == Some(member));
        was_lost && !self.council().contains(member) && (loss.is_lost || was_recreated)
    }
}

/// The refusal to admit an incarnation that was dismissed while it was lost.
pub fn dismissed_incarnation_message(region: &RegionName) -> String {
    format!(
        "{region} was dismissed while it was lost, so that incarnation cannot rejoin: re-create the region \
         and pair it again"
    )
}

/// Checks the rules for a proposed resolution that need no other region's consent, so that a dry run can
/// check them too.
///
/// # Errors
/// [`KmsError::Validation`], naming the violated rule.
pub fn validate_motion(state: &State, motion: &Motion) -> Result<(), KmsError> {
    check_form(motion)?;
    motion
        .order
        .first()
        .map_or(Ok(()), |successor| state.check_not_witness(successor))?;
    let before = state.council();
    if let Some(failback) = &motion.failback {
        check_failback(state, motion, failback)
    } else if motion.reforms_council() {
        check_founding(state, before, motion)
    } else {
        check_losses(state, before, motion)
    }
}

/// Checks everything that this region requires before it votes for a proposed resolution.
///
/// # Errors
/// [`KmsError::Validation`], naming the violated rule.
pub(crate) fn check_motion(state: &State, motion: &Motion) -> Result<(), KmsError> {
    validate_motion(state, motion)?;

    let before = state.council();
    if before.is_empty() {
        check_first(state, motion)?;
    } else if !motion
        .admitted(before)
        .map(|member| &member.region)
        .eq(motion.consents.iter().map(|consent| &consent.region))
    {
        return refuse(
            "the proposed resolution must carry the consent of exactly the regions that it admits".into(),
        );
    }

    let over = motion
        .admitted(before)
        .find(|member| state.was_dismissed_while_lost(member));
    if let Some(member) = over
        && state.has_level(ENDED_INCARNATIONS_LEVEL)
    {
        return refuse(dismissed_incarnation_message(&member.region));
    }

    let mut dismissed = before
        .iter()
        .filter(|member| motion.member(&member.region).is_none());
    if motion.is_break_glass()
        && let Some(here) = dismissed.find(|member| !state.is_lost(&member.region))
    {
        return refuse(format!(
            "{} is not lost, so only a majority can dismiss it",
            here.region
        ));
    }

    let previous = state.newest_resolution().map_or([0; 32], |newest| newest.digest);
    if motion.previous != previous {
        return refuse("the proposed resolution does not follow this region's newest resolution".into());
    }
    check_members_are_known(state, motion)
}

/// Checks that this region can consent to being admitted by the proposed resolution `number`.
///
/// # Errors
/// [`KmsError::Validation`], naming the violated rule.
pub fn check_admission(state: &State, number: u64, motion: &Motion) -> Result<(), KmsError> {
    check_form(motion)?;
    let region = current_region(state)?;
    let admits = motion
        .member(&region.name)
        .is_some_and(|member| is_known_as(state, member));
    if !admits || number < 2 {
        return refuse(format!(
            "the proposed resolution does not admit the current incarnation of {}",
            region.name
        ));
    }
    // A dismissed region keeps adopting resolutions, so it must be current. A restored region is exempt,
    // because it catches up only with this resolution.
    if !region.fenced
        && let Some(newest) = state.newest_resolution()
        && (state.is_council_member() || number != newest.number + 1 || motion.previous != newest.digest)
    {
        return refuse(format!(
            "{} already has council resolution {}: it belongs to another council, or must catch up first",
            region.name, newest.number
        ));
    }
    check_members_are_known(state, motion)
}

fn refuse(text: String) -> Result<(), KmsError> {
    Err(KmsError::Validation(text))
}

fn check_form(motion: &Motion) -> Result<(), KmsError> {
    if !(1..=COUNCIL_MEMBERS_MAX).contains(&motion.members.len()) {
        return refuse(format!("a council must have 1 to {COUNCIL_MEMBERS_MAX} members"));
    }
    if !motion.members.is_sorted_by(|a, b| a.region < b.region) {
        return refuse("the members must be sorted by name, without duplicates".into());
    }
    if motion.reason.chars().count() > REASON_CHARS_MAX || motion.operator.chars().count() > REASON_CHARS_MAX
    {
        return refuse(format!(
            "the reason and the operator's name may each have at most {REASON_CHARS_MAX} characters"
        ));
    }
    Ok(())
}

/// Checks a proposal that declares regions lost or uses break-glass. Declaring a loss must not add or remove
/// members, so that the electors of the failover are the members that decided it.
fn check_losses(state: &State, before: &[CouncilMember], motion: &Motion) -> Result<(), KmsError> {
    if let Some(second) = &motion.second_operator {
        let dismisses =
            motion.members.len() < before.len() && motion.members.iter().all(|m| before.contains(m));
        let is_allowed_action = !motion.lost.is_empty() || dismisses;
        let has_two_operators = *second != motion.operator && !second.is_empty();
        if !is_allowed_action || !has_two_operators {
            return refuse(
                "break-glass needs two operators, and can only declare regions lost or dismiss them".into(),
            );
        }
    }

    if motion.lost.is_empty() && motion.order.is_empty() {
        return Ok(());
    }

    // A lost member may be replaced by its own restored or re-created incarnation.
    let readmits = state.has_level(READMISSION_LEVEL);
    let is_same = |(before, after): (&CouncilMember, &CouncilMember)| {
        before == after || (before.region == after.region && readmits && motion.lost.contains(&after.region))
    };
    if motion.members.len() != before.len() || !before.iter().zip(&motion.members).all(is_same) {
        return refuse("a resolution that declares regions lost cannot also change the members".into());
    }

    let is_lost = |region: &RegionName| motion.lost.contains(region);
    let is_retired = |region: &RegionName| state.has_level(RETIREMENT_LEVEL) && motion.retires(region);
    let members = motion.members.iter().map(|member| &member.region);

    // A former member can only be retired.
    let may_be_lost = |region: &RegionName| {
        motion.member(region).is_some() || (is_retired(region) && state.is_former_member(region))
    };
    let lost_members = motion
        .lost
        .iter()
        .filter(|region| motion.member(region).is_some() || !is_retired(region));

    // Confirmation relies on this limit: more regions hold a confirmed change than one resolution can declare
    // lost. One of two regions can retire, because that needs its own vote, and it then delivers its changes.
    let left = members.len().saturating_sub(lost_members.count());
    let retires_one_of_two = members.len() == 2 && left == 1 && motion.lost.iter().all(is_retired);
    if motion.is_break_glass() && left != 1 {
        return refuse("break-glass must declare all regions but one lost".into());
    }
    if left * 2 <= members.len() && !motion.is_break_glass() && !retires_one_of_two {
        return refuse("the remaining regions must be a majority of the council".into());
    }
    if !motion.lost.iter().all(may_be_lost) || !motion.lost.is_sorted_by(|a, b| a < b) {
        return refuse("the lost regions must be members, sorted by name, without duplicates".into());
    }

    let mut ordered: Vec<&RegionName> = motion.order.iter().collect();
    ordered.sort();
    let successors = members.filter(|region| !is_retired(region));
    if !ordered.into_iter().eq(successors) || !motion.order.is_sorted_by_key(is_lost) {
        return refuse("the failover order must list each member once, with the lost regions last".into());
    }
    Ok(())
}

/// Checks a proposal that gives accounts back.
fn check_failback(state: &State, motion: &Motion, failback: &Failback) -> Result<(), KmsError> {
    let Failback { from, to, accounts } = failback;
    let decides_more = motion.members != state.council()
        || !(motion.lost.is_empty() && motion.order.is_empty() && motion.founders.is_empty())
        || motion.second_operator.is_some();
    if decides_more {
        return refuse("a resolution that gives accounts back cannot decide anything else".into());
    }
    if from == to || !state.is_member(from) || !state.is_member(to) {
        return refuse("accounts can only be given from one member to another".into());
    }
    state.check_not_witness(to)?;
    if !(1..=ACCOUNTS_PER_FAILBACK_MAX).contains(&accounts.len()) || !accounts.is_sorted_by(|a, b| a < b) {
        return refuse(format!(
            "a resolution must give back 1 to {ACCOUNTS_PER_FAILBACK_MAX} accounts, sorted and without duplicates"
        ));
    }

    // Only the giver is certain to know of the return, and to have the accounts' newest records. It votes first.
    if current_region(state)?.name != *from {
        return Ok(());
    }
    if state.is_lost(to) {
        return refuse(format!("{to} has not returned, so no account can move to it"));
    }
    let inherited: Vec<_> = state.accounts_to_give_back(to).collect();
    match accounts.iter().find(|id| inherited.binary_search(id).is_err()) {
        Some(id) => refuse(format!("{from} does not manage account {id} in place of {to}")),
        None => Ok(()),
    }
}

/// Checks that the first council includes every paired region. This prevents two councils, and prevents a few
/// regions from forming one that they control.
fn check_first(state: &State, motion: &Motion) -> Result<(), KmsError> {
    let missing = state.peers().find(|peer| motion.member(&peer.name).is_none());
    if let Some(peer) = missing {
        let region = &current_region(state)?.name;
        let peer = &peer.name;
        return refuse(format!(
            "{region} is paired with {peer}, so the first council must include {peer}"
        ));
    }
    match motion.members.len() {
        1 => refuse("the first council needs at least two regions".into()),
        _ => Ok(()),
    }
}

fn check_members_are_known(state: &State, motion: &Motion) -> Result<(), KmsError> {
    let known = |member: &&CouncilMember| state.council().contains(member) || is_known_as(state, member);
    match motion.members.iter().find(|member| !known(member)) {
        None => Ok(()),
        Some(unknown) => refuse(format!(
            "{} is not paired with {} under the proposed incarnation and signing key: pair them again",
            current_region(state)?.name,
            unknown.region
        )),
    }
}

/// Whether `member` is this region or a paired one, with its current incarnation and signing key.
pub fn is_known_as(state: &State, member: &CouncilMember) -> bool {
    let own = state.region().is_some_and(|region| {
        (&region.name, region.incarnation, region.signing_public)
            == (&member.region, member.incarnation, member.signing_public)
    });
    own || state.peer(&member.region).is_some_and(|peer| {
        (peer.incarnation, peer.signing_public) == (member.incarnation, member.signing_public)
    })
}

/// Checks a proposal to re-form the council. The founders must be exactly the restored members, and at least
/// half of all members, so that the rest cannot form a majority of their own.
fn check_founding(state: &State, before: &[CouncilMember], motion: &Motion) -> Result<(), KmsError> {
    let own = &current_region(state)?.name;
    if !state.may_reform_council() || !motion.founders.contains(own) {
        return refuse(format!(
            "{own} cannot re-form the council: it was not restored, or is already a member"
        ));
    }
    let second = motion.second_operator.as_ref();
    if second.is_none_or(|second| second.is_empty() || *second == motion.operator) {
        return refuse("re-forming the council needs two operators".into());
    }

    let names = |members: &[CouncilMember]| -> Vec<RegionName> {
        members.iter().map(|member| member.region.clone()).collect()
    };
    let members = names(&motion.members);
    if members != motion.lost || !(before.is_empty() || members == names(before)) {
        return refuse("a re-formed council must keep its members and declare all of them lost".into());
    }

    let renewed = motion.admitted(before).map(|member| &member.region);
    if !renewed.eq(&motion.founders) {
        return refuse("the founders must be exactly the members that were restored".into());
    }
    if motion.founders.len() * 2 < members.len() {
        return refuse(format!(
            "the restored regions are only {} of {}, so the others still form a majority: restore more of \
             them first",
            motion.founders.len(),
            members.len()
        ));
    }

    let mut ordered = motion.order.clone();
    ordered.sort();
    let leaves_out = |region: &RegionName| motion.leaves_out(region);
    if ordered != members || !motion.order.is_sorted_by_key(leaves_out) {
        return refuse("the failover order must list each member once, with the founders first".into());
    }
    Ok(())
}
