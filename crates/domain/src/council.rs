//! The council: the regions that decide together what no region may decide alone. What they decide are resolutions, numbered
//! from 1 and kept for ever; the newest says who the members are.
//!
//! One number is decided as Paxos decides one value. Whoever wants a resolution stands with a ballot, asks the members to
//! pledge that they take part in no lower one, finishes the motion that a pledge shows to have been voted for, and asks for
//! votes. Every pledge and every vote is in its region's log before anybody hears of it. A majority of the members decides,
//! silent ones counted. Whom a motion admits has consented to it before anybody votes, so that no motion that was voted for
//! waits for somebody who is no member. The first resolution, before which there are no members, needs the votes of all.

mod candidacy;
mod founding;

pub use candidacy::{Candidacy, Step};

use crate::feature_level::{ENDED_LIVES_LEVEL, NEW_LIFE_LEVEL};
use crate::limits::{COUNCIL_MEMBERS_MAX, REASON_CHARS_MAX};
use crate::rows::Region;
use crate::vocabulary::{Incarnation, RegionName, Timestamp};
use crate::{KmsError, State};
use std::sync::Arc;

/// A region of the council, in one life.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CouncilMember {
    /// Its name.
    pub region: RegionName,
    /// Its life. Made anew, it is no member until it is admitted.
    pub incarnation: Incarnation,
    /// Ed25519 public key that signs its votes, 32 bytes.
    pub signing_public: [u8; 32],
}

/// Orders those who want to decide one number: by round, then by region.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BallotId {
    /// Above every round that the region has heard of.
    pub round: u64,
    /// The region that stands.
    pub region: RegionName,
}

/// What is to be decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Motion {
    /// Digest of the resolution before; zeros where there is none.
    pub previous: [u8; 32],
    /// The members afterwards, in order of region name.
    pub members: Vec<CouncilMember>,
    /// Why, as the operator said.
    pub reason: String,
    /// Who asked for it.
    pub operator: String,
    /// When, by the clock of the node that was asked.
    pub time: Timestamp,
    /// Regions that are lost, in order of name; all that are down, those of earlier resolutions, too.
    pub lost: Vec<RegionName>,
    /// Where a region is lost: who is asked first to take its primary roles. All members, the lost ones last.
    pub order: Vec<RegionName>,
    /// Signed by each region that it admits to a council that exists, in order of region name. Not part of its digest.
    pub consents: Vec<Vote>,
    /// Where those that are not lost are no majority: the other operator who wanted it, too. Lost regions may decide otherwise
    /// meanwhile, and do not believe it from the wire.
    pub second_operator: Option<String>,
    /// Where most members were restored at once: those of them that found the council anew, in order of region name. All members are
    /// lost then.
    pub founders: Vec<RegionName>,
}

/// A motion that a region has voted for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VotedFor {
    /// In which ballot.
    pub ballot: BallotId,
    /// The motion.
    pub motion: Motion,
}

/// Where this region stands in deciding one number. Gone once the number is decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BallotRow {
    /// The number of the resolution.
    pub number: u64,
    /// It takes part in no lower ballot.
    pub pledged: BallotId,
    /// What it has voted for last, if anything.
    pub voted: Option<VotedFor>,
}

/// A region's signature under a motion: a vote in one ballot, or a consent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vote {
    /// The region.
    pub region: RegionName,
    /// Its signature, 64 bytes.
    pub signature: [u8; 64],
}

/// What was decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolution {
    /// Its number, from 1 without gaps.
    pub number: u64,
    /// SHA-256 over its number and motion, which the next one names.
    pub digest: [u8; 32],
    /// The ballot in which the votes were given.
    pub ballot: BallotId,
    /// The motion.
    pub motion: Motion,
    /// The votes, in order of region name.
    pub votes: Vec<Vote>,
}

/// What a region answers to a candidate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CouncilAnswer {
    /// It takes part in no lower ballot, and has voted for this motion before.
    Pledged(Option<Box<VotedFor>>),
    /// It has voted for the motion.
    Voted,
    /// It has pledged itself to this higher ballot.
    Outbid(BallotId),
    /// It is not about to decide this number: its newest resolution is this one.
    Newest(u64),
}

impl Motion {
    /// Whether a region of this name is a member afterwards.
    pub fn member(&self, region: &RegionName) -> Option<&CouncilMember> {
        self.members.iter().find(|member| member.region == *region)
    }

    /// Whether the votes of these regions decide it, given the members before.
    pub fn is_decided_by(&self, before: &[CouncilMember], voters: &[&RegionName]) -> bool {
        if self.is_unfenced() {
            let mut electors = self.electors(before);
            return !voters.is_empty() && electors.all(|member| voters.contains(&&member.region));
        }
        let voted = |members: &[CouncilMember]| {
            let voted = members.iter().filter(|member| voters.contains(&&member.region));
            voted.count()
        };
        match before.len() {
            _ if self.founds_anew() => self.founders.iter().all(|founder| voters.contains(&founder)),
            0 => voted(&self.members) == self.members.len(),
            members => voted(before) > members / 2,
        }
    }

    /// Whose votes count, given the members before. Without a majority those of all that are left are needed.
    pub fn electors<'a>(&'a self, before: &'a [CouncilMember]) -> impl Iterator<Item = &'a CouncilMember> {
        let is_left =
            |member: &CouncilMember| !self.lost.contains(&member.region) && self.members.contains(member);
        let counts = move |member: &&CouncilMember| match self.founds_anew() {
            true => self.founders.contains(&member.region),
            false => !self.is_unfenced() || is_left(member),
        };
        self.electorate(before).iter().filter(counts)
    }

    /// Whether it was decided without a majority, while others may decide otherwise.
    pub const fn is_unfenced(&self) -> bool {
        self.second_operator.is_some() && !self.founds_anew()
    }

    /// Whom it makes members that were none.
    pub fn admitted<'a>(&'a self, before: &'a [CouncilMember]) -> impl Iterator<Item = &'a CouncilMember> {
        self.members.iter().filter(|member| !before.contains(member))
    }

    /// The same without what is not part of its digest.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (
            &self.previous,
            &self.members,
            &self.reason,
            &self.operator,
            self.time,
            &self.lost,
            &self.order,
            (&self.second_operator, &self.founders),
        ) == (
            &other.previous,
            &other.members,
            &other.reason,
            &other.operator,
            other.time,
            &other.lost,
            &other.order,
            (&other.second_operator, &other.founders),
        )
    }
}

impl State {
    /// A resolution.
    pub fn resolution(&self, number: u64) -> Option<&Arc<Resolution>> {
        self.resolutions.get(&number)
    }

    /// The newest resolution, which says who the members are.
    pub fn newest_resolution(&self) -> Option<&Arc<Resolution>> {
        self.resolutions.get_max().map(|(_, row)| row)
    }

    /// The members of the council, as far as this region knows.
    pub fn council(&self) -> &[CouncilMember] {
        self.newest_resolution()
            .map_or(&[], |resolution| &resolution.motion.members)
    }

    /// Where this region stands in deciding a number.
    pub fn ballot(&self, number: u64) -> Option<&Arc<BallotRow>> {
        self.ballots.get(&number)
    }

    /// Why this region does not take a resolution over from another one: it was decided without a majority, and without this region.
    pub fn disbelieves(&self, resolution: &Resolution) -> Option<String> {
        let own = &self.region()?.name;
        if resolution.motion.founds_anew() && self.is_council_member() {
            return Some(format!(
                "resolution {} has founded the council anew without this life of {own}, which has to begin a new one (`kmsd restore \
                 --from-survivor`) and to be readmitted",
                resolution.number
            ));
        }
        let took_part = resolution.votes.iter().any(|vote| vote.region == *own);
        // One that was admitted later takes the past as it is.
        (resolution.motion.is_unfenced() && !took_part && self.is_council_member()).then(|| {
            let keeper = resolution.motion.order.first().map_or("", |region| region.as_str());
            format!(
                "resolution {} was decided without a majority: an operator has to settle it in {own} (`kmsctl disaster settle --keep \
                 {keeper}`)",
                resolution.number
            )
        })
    }

    /// Whether a region of this name is a member.
    pub fn is_member(&self, region: &RegionName) -> bool {
        self.council().iter().any(|member| member.region == *region)
    }

    /// Whether this life of a region has ended: it was dismissed while it was lost. Its copies are in no key's set of replicas any
    /// more, so that it would not hear what it has missed.
    pub fn is_over(&self, member: &CouncilMember) -> bool {
        let Some(loss) = self.loss(&member.region) else {
            return false;
        };
        let resolutions = self.resolutions.values().rev();
        let mut lives = resolutions.filter_map(|r| r.motion.member(&member.region));
        let was_made_anew = lives.next().is_some_and(|last| last != member);
        let mut losing = loss
            .resolutions
            .iter()
            .filter_map(|number| self.resolution(*number));
        let was_lost = losing.any(|losing| losing.motion.member(&member.region) == Some(member));
        was_lost && !self.council().contains(member) && (loss.away || was_made_anew)
    }

    /// Whether this region's present life is a member.
    pub fn is_council_member(&self) -> bool {
        let Some(region) = self.region() else {
            return false;
        };
        let council = self.council().iter();
        let mut own = council.filter(|member| member.region == region.name);
        own.any(|member| member.incarnation == region.incarnation)
    }
}

/// Why a region is not admitted with its old disks.
pub fn ended(region: &RegionName) -> String {
    format!(
        "{region} was dismissed while it was lost, which has ended that life of it: make the region anew, and pair it again"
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
        true => founding::check_founding(state, before, motion),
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
        return refuse("not everybody whom the motion admits has consented, and nobody else".into());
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
            "{} is not lost: only a majority dismisses it",
            here.region
        ));
    }
    let previous = state.newest_resolution().map_or([0; 32], |newest| newest.digest);
    if motion.previous != previous {
        return refuse("the motion follows another resolution than the newest here".into());
    }
    check_members_are_known(state, motion)
}

/// Refuses a motion for resolution `number` to which this region, whom it admits, cannot consent.
///
/// # Errors
/// [`KmsError::Validation`], with what is wrong.
pub fn examine_admission(state: &State, number: u64, motion: &Motion) -> Result<(), KmsError> {
    check_form(motion)?;
    let region = own(state)?;
    let admits = motion
        .member(&region.name)
        .is_some_and(|member| is_known_as(state, member));
    if !admits || number < 2 {
        return refuse(format!("the motion does not admit {} as it is", region.name));
    }
    // One that was dismissed has followed since. One that was restored follows with this resolution.
    if let Some(newest) = state.newest_resolution().filter(|_| !region.fenced)
        && (state.is_council_member() || number != newest.number + 1 || motion.previous != newest.digest)
    {
        return refuse(format!(
            "{} holds resolution {} of a council: it belongs to another one, or has to catch up first",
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
        return refuse(format!("a council has 1 to {COUNCIL_MEMBERS_MAX} members"));
    }
    if !motion.members.is_sorted_by(|a, b| a.region < b.region) {
        return refuse("the members are not in order, each once".into());
    }
    if motion.reason.chars().count() > REASON_CHARS_MAX || motion.operator.chars().count() > REASON_CHARS_MAX
    {
        return refuse(format!("a reason has at most {REASON_CHARS_MAX} characters"));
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
                "without a majority regions are only named lost or dismissed, and by two operators".into(),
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
        return refuse("a motion that names lost regions changes no members".into());
    }
    let is_lost = |region: &RegionName| motion.lost.contains(region);
    let members = motion.members.iter().map(|member| &member.region);
    let lost_are_members = motion.lost.iter().all(|region| motion.member(region).is_some());
    // What copies confirm to each other rests on it: more of them hold a change than can be lost.
    let left = members.len().saturating_sub(motion.lost.len());
    if motion.is_unfenced() && left != 1 {
        return refuse("without a majority one region goes on alone, and all others are lost".into());
    }
    if left * 2 <= members.len() && !motion.is_unfenced() {
        return refuse("those that are not lost have to be a majority".into());
    }
    if !lost_are_members || !motion.lost.is_sorted_by(|a, b| a < b) {
        return refuse("the lost regions are some of the members, each once and in order".into());
    }
    let mut ordered: Vec<&RegionName> = motion.order.iter().collect();
    ordered.sort();
    if !ordered.into_iter().eq(members) || !motion.order.is_sorted_by_key(is_lost) {
        return refuse("the order of succession has all members, each once, and the lost ones last".into());
    }
    Ok(())
}

/// The first council has all regions that know each other: so there cannot be two, and none is drawn into a council of few.
fn check_first(state: &State, motion: &Motion) -> Result<(), KmsError> {
    let missing = state.peers().find(|peer| motion.member(&peer.name).is_none());
    if let Some(peer) = missing {
        let (region, peer) = (&own(state)?.name, &peer.name);
        return refuse(format!(
            "{region} is paired with {peer}, which is to be a member, too"
        ));
    }
    match motion.members.len() {
        1 => refuse("a council begins with two regions at least".into()),
        _ => Ok(()),
    }
}

fn check_members_are_known(state: &State, motion: &Motion) -> Result<(), KmsError> {
    let known = |member: &&CouncilMember| state.council().contains(member) || is_known_as(state, member);
    match motion.members.iter().find(|member| !known(member)) {
        None => Ok(()),
        Some(stranger) => refuse(format!(
            "{} is not paired with {} in the life and with the key that the motion names",
            own(state)?.name,
            stranger.region
        )),
    }
}

fn own(state: &State) -> Result<&Region, KmsError> {
    let region = state.region().map(Arc::as_ref);
    region.ok_or_else(|| KmsError::Bootstrap("the region is not bootstrapped".into()))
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

#[cfg(test)]
mod tests;
