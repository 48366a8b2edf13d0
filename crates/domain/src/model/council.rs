//! The stored types of the council: members, ballots, proposed resolutions and resolutions.
//! [`crate::council`] has the rules.

use crate::vocabulary::{Incarnation, RegionName, Timestamp};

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
        let survives =
            |member: &CouncilMember| !self.lost.contains(&member.region) && self.members.contains(member);
        let counts = move |member: &&CouncilMember| match self.founds_anew() {
            true => self.founders.contains(&member.region),
            false => !self.is_unfenced() || survives(member),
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
