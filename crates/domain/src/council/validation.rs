//! Decides whether this region may vote for, consent to or adopt a resolution.

use crate::feature_level::{ENDED_LIVES_LEVEL, NEW_LIFE_LEVEL};
use crate::limits::{COUNCIL_MEMBERS_MAX, REASON_CHARS_MAX};
use crate::model::council::{CouncilMember, Motion, Resolution};
use crate::rules::region::current_region;
use crate::vocabulary::RegionName;
use crate::{KmsError, State};

impl State {
    /// Why this region does not take a resolution over from another one: it was decided without a majority, and without this region.
    pub fn disbelieves(&self, resolution: &Resolution) -> Option<String> {
        let own = &self.region()?.name;
        if resolution.motion.founds_anew() && self.is_council_member() {
            return Some(format!(
                "resolution {} re-formed the council without this incarnation of {own}: restore the region \
                 (`kmsd restore --from-survivor`), then readmit it",
                resolution.number
            ));
        }
        let took_part = resolution.votes.iter().any(|vote| vote.region == *own);
        // One that was admitted later takes the past as it is.
        (resolution.motion.is_unfenced() && !took_part && self.is_council_member()).then(|| {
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

    /// Whether this life of a region has ended: it was dismissed while it was lost. Its copies are in no key's set of replicas any
    /// more, so that it would not hear what it has missed.
    pub fn is_over(&self, member: &CouncilMember) -> bool {
        let Some(loss) = self.loss(&member.region) else {
            return false;
        };
        let resolutions = self.resolutions.values().rev();
        let mut incarnations = resolutions.filter_map(|r| r.motion.member(&member.region));
        let was_recreated = incarnations.next().is_some_and(|last| last != member);
        let mut losing = loss
            .resolutions
            .iter()
            .filter_map(|number| self.resolution(*number));
        let was_lost = losing.any(|losing| losing.motion.member(&member.region) == Some(member));
        was_lost && !self.council().contains(member) && (loss.away || was_recreated)
    }
}

/// Why a region is not admitted with its old disks.
pub fn ended(region: &RegionName) -> String {
    format!(
        "{region} was dismissed while it was lost, so that incarnation cannot rejoin: re-create the region \
         and pair it again"
    )
}

/// Checks the rules for a proposed resolution that need no other region's consent, so that a dry run can too.
///
/// # Errors
/// [`KmsError::Validation`], with what is wrong.
pub fn validate_motion(state: &State, motion: &Motion) -> Result<(), KmsError> {
    check_form(motion)?;
    let before = state.council();
    match motion.founds_anew() {
        true => check_founding(state, before, motion),
        false => check_losses(before, motion, state.has_level(NEW_LIFE_LEVEL)),
    }
}

/// Refuses a motion for the next resolution that this region cannot vote for.
///
/// # Errors
/// [`KmsError::Validation`], with what is wrong.
pub(crate) fn examine_motion(state: &State, motion: &Motion) -> Result<(), KmsError> {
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
    let over = motion.admitted(before).find(|member| state.is_over(member));
    if let Some(member) = over.filter(|_| state.has_level(ENDED_LIVES_LEVEL)) {
        return refuse(ended(&member.region));
    }
    let dismissed = before
        .iter()
        .filter(|member| motion.member(&member.region).is_none());
    if let Some(here) = dismissed
        .filter(|_| motion.is_unfenced())
        .find(|member| !state.is_away(&member.region))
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

/// Refuses a motion for resolution `number` to which this region, whom it admits, cannot consent.
///
/// # Errors
/// [`KmsError::Validation`], with what is wrong.
pub fn examine_admission(state: &State, number: u64, motion: &Motion) -> Result<(), KmsError> {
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
    // One that was dismissed has followed since. One that was restored follows with this resolution.
    if let Some(newest) = state.newest_resolution().filter(|_| !region.fenced)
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

/// Who is lost is decided by a resolution of its own, so that its members are those who decided it.
fn check_losses(before: &[CouncilMember], motion: &Motion, readmits: bool) -> Result<(), KmsError> {
    if let Some(second) = &motion.second_operator {
        let dismisses =
            motion.members.len() < before.len() && motion.members.iter().all(|m| before.contains(m));
        if (motion.lost.is_empty() && !dismisses) || *second == motion.operator || second.is_empty() {
            return refuse(
                "break-glass needs two operators, and can only declare regions lost or dismiss them".into(),
            );
        }
    }
    if motion.lost.is_empty() && motion.order.is_empty() {
        return Ok(());
    }
    // One that was made anew or restored may get the place of its lost life.
    let is_same = |(before, after): (&CouncilMember, &CouncilMember)| {
        before == after || (before.region == after.region && readmits && motion.lost.contains(&after.region))
    };
    if motion.members.len() != before.len() || !before.iter().zip(&motion.members).all(is_same) {
        return refuse("a resolution that declares regions lost cannot also change the members".into());
    }
    let is_lost = |region: &RegionName| motion.lost.contains(region);
    let members = motion.members.iter().map(|member| &member.region);
    let lost_are_members = motion.lost.iter().all(|region| motion.member(region).is_some());
    // What copies confirm to each other rests on it: more of them hold a change than can be lost.
    let left = members.len().saturating_sub(motion.lost.len());
    if motion.is_unfenced() && left != 1 {
        return refuse("break-glass must declare all regions but one lost".into());
    }
    if left * 2 <= members.len() && !motion.is_unfenced() {
        return refuse("the remaining regions must be a majority of the council".into());
    }
    if !lost_are_members || !motion.lost.is_sorted_by(|a, b| a < b) {
        return refuse("the lost regions must be members, sorted by name, without duplicates".into());
    }
    let mut ordered: Vec<&RegionName> = motion.order.iter().collect();
    ordered.sort();
    if !ordered.into_iter().eq(members) || !motion.order.is_sorted_by_key(is_lost) {
        return refuse("the failover order must list each member once, with the lost regions last".into());
    }
    Ok(())
}

/// The first council has all regions that know each other: so there cannot be two, and none is drawn into a council of few.
fn check_first(state: &State, motion: &Motion) -> Result<(), KmsError> {
    let missing = state.peers().find(|peer| motion.member(&peer.name).is_none());
    if let Some(peer) = missing {
        let (region, peer) = (&current_region(state)?.name, &peer.name);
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

/// Whether a member is this region, or one that an administrator has paired with it, as it is now.
pub fn is_known_as(state: &State, member: &CouncilMember) -> bool {
    let own = state.region().is_some_and(|region| {
        (&region.name, region.incarnation, region.signing_public)
            == (&member.region, member.incarnation, member.signing_public)
    });
    own || state.peer(&member.region).is_some_and(|peer| {
        (peer.incarnation, peer.signing_public) == (member.incarnation, member.signing_public)
    })
}

/// Refuses to found the council anew otherwise than together with all that were restored, and where those that were not could still
/// decide something.
fn check_founding(state: &State, before: &[CouncilMember], motion: &Motion) -> Result<(), KmsError> {
    let own = &current_region(state)?.name;
    if !state.may_found_council() || !motion.founders.contains(own) {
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
