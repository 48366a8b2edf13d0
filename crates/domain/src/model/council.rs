//! The stored types of the council: members, ballots, proposed resolutions and resolutions.
//! [`crate::council`] has the rules.

use crate::vocabulary::{AccountId, Incarnation, RegionName, Timestamp};

/// A member of the council: one incarnation of a region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CouncilMember {
    /// The region's name.
    pub region: RegionName,
    /// The region's incarnation. A new incarnation is not a member until the council admits it.
    pub incarnation: Incarnation,
    /// The Ed25519 public key that verifies the region's votes.
    pub signing_public: [u8; 32],
}

/// A Paxos ballot number. It orders competing proposals for one resolution by round, then by region.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BallotId {
    /// The round, which the proposer chooses above every round that it has seen.
    pub round: u64,
    /// The proposing region.
    pub region: RegionName,
}

/// A proposed resolution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Motion {
    /// The digest of the preceding resolution, or all zeros for the first.
    pub previous: [u8; 32],
    /// The members once the resolution is adopted, sorted by region name.
    pub members: Vec<CouncilMember>,
    /// The reason that the operator gave.
    pub reason: String,
    /// The operator who requested the resolution.
    pub operator: String,
    /// The time of the request, by the clock of the node that received it.
    pub time: Timestamp,
    /// The regions declared lost, sorted by name. Includes those that are still down from earlier
    /// resolutions.
    pub lost: Vec<RegionName>,
    /// The order of succession: the priority in which regions take over primary roles. It lists all members,
    /// with the lost ones last, and is empty if no region is declared lost. It omits the regions that the
    /// motion [retires](Motion::retires).
    pub order: Vec<RegionName>,
    /// The signed consent of each region that joins an existing council, sorted by region name. Consents are
    /// not covered by the digest.
    pub consents: Vec<Vote>,
    /// The second operator who approved the resolution, required if the surviving regions are not a majority.
    /// The lost regions may decide differently in the meantime, and do not adopt such a resolution
    /// automatically.
    pub second_operator: Option<String>,
    /// The restored regions that re-form the council, sorted by name. Set only if most members were restored
    /// at once; the resolution then declares every member lost.
    pub founders: Vec<RegionName>,
    /// The accounts that move back to a former home. Such a resolution decides nothing else.
    pub failback: Option<Failback>,
}

/// The move of accounts, with their access keys and IAM resources, back to a region that lost them in a failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failback {
    /// The *giver*: their home until the resolution.
    pub from: RegionName,
    /// Their successor.
    pub to: RegionName,
    /// The accounts, sorted. They are listed so that all regions agree on them, however old their copies are.
    pub accounts: Vec<AccountId>,
}

/// A region's most recent vote (the accepted proposal in Paxos).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VotedFor {
    /// The ballot of the vote.
    pub ballot: BallotId,
    /// The proposed resolution.
    pub motion: Motion,
}

/// This region's Paxos acceptor state for one resolution. The row is removed once that resolution is decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BallotRow {
    /// The number of the resolution.
    pub number: u64,
    /// The highest ballot that this region has promised. It rejects lower ballots.
    pub promised: BallotId,
    /// This region's most recent vote, if any.
    pub voted: Option<VotedFor>,
}

/// A region's signature on a proposed resolution: either a vote in one ballot, or a consent to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vote {
    /// The signing region.
    pub region: RegionName,
    /// The Ed25519 signature.
    pub signature: [u8; 64],
}

/// A decision of the council.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolution {
    /// The resolution's number. Numbers start at 1 and have no gaps.
    pub number: u64,
    /// SHA-256 of the number and the motion. The next resolution refers to it, which forms a hash chain.
    pub digest: [u8; 32],
    /// The ballot in which the votes were cast.
    pub ballot: BallotId,
    /// The content of the decision.
    pub motion: Motion,
    /// The votes, in order of region name.
    pub votes: Vec<Vote>,
}

/// A region's response to a proposer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BallotResponse {
    /// The region promises to reject lower ballots, and reports its most recent vote, if any.
    Promised(Option<Box<VotedFor>>),
    /// The region has voted for the proposed resolution.
    Voted,
    /// The region has already promised this higher ballot.
    Outbid(BallotId),
    /// The proposed number is not the region's next. Contains the number of its newest resolution.
    Newest(u64),
}

impl Motion {
    /// Returns the member with this name in the proposed membership.
    pub fn member(&self, region: &RegionName) -> Option<&CouncilMember> {
        self.members.iter().find(|member| member.region == *region)
    }

    /// Whether the votes of `voters` are enough to adopt this motion. `before` is the previous membership.
    ///
    /// An ordinary resolution needs a majority of `before`. The first resolution needs all proposed members,
    /// a break-glass resolution all surviving members, and re-forming the council all founders.
    pub fn is_decided_by(&self, before: &[CouncilMember], voters: &[&RegionName]) -> bool {
        if self.is_break_glass() {
            let mut electors = self.electors(before);
            return !voters.is_empty() && electors.all(|member| voters.contains(&&member.region));
        }
        let voted = |members: &[CouncilMember]| {
            let voted = members.iter().filter(|member| voters.contains(&&member.region));
            voted.count()
        };
        match before.len() {
            _ if self.reforms_council() => self.founders.iter().all(|founder| voters.contains(&founder)),
            0 => voted(&self.members) == self.members.len(),
            members => voted(before) > members / 2,
        }
    }

    /// The members whose votes count. `before` is the previous membership.
    pub fn electors<'a>(&'a self, before: &'a [CouncilMember]) -> impl Iterator<Item = &'a CouncilMember> {
        let survives =
            |member: &CouncilMember| !self.lost.contains(&member.region) && self.members.contains(member);
        let counts = move |member: &&CouncilMember| {
            if self.reforms_council() {
                self.founders.contains(&member.region)
            } else {
                !self.is_break_glass() || survives(member)
            }
        };
        self.electorate(before).iter().filter(counts)
    }

    /// Whether this is a break-glass resolution: one decided without a majority, so that the other regions
    /// may decide differently (split brain).
    pub const fn is_break_glass(&self) -> bool {
        self.second_operator.is_some() && !self.reforms_council()
    }

    /// The members that this motion adds to `before`.
    pub fn admitted<'a>(&'a self, before: &'a [CouncilMember]) -> impl Iterator<Item = &'a CouncilMember> {
        self.members.iter().filter(|member| !before.contains(member))
    }

    /// Whether both motions are equal in every field that the digest covers, which excludes the consents.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        (
            &self.previous,
            &self.members,
            &self.reason,
            &self.operator,
            self.time,
            &self.lost,
            &self.order,
            (&self.second_operator, &self.founders, &self.failback),
        ) == (
            &other.previous,
            &other.members,
            &other.reason,
            &other.operator,
            other.time,
            &other.lost,
            &other.order,
            (&other.second_operator, &other.founders, &other.failback),
        )
    }

    /// Whether this motion re-forms the council from restored regions.
    pub const fn reforms_council(&self) -> bool {
        !self.founders.is_empty()
    }

    /// Whether this motion declares `region` lost, other than as a founder of a re-formed council. The other
    /// regions stop waiting for such a region.
    pub fn leaves_out(&self, region: &RegionName) -> bool {
        self.lost.contains(region) && !self.founders.contains(region)
    }

    /// Whether this motion declares `region` lost permanently, by giving it no place in the order of succession.
    pub fn retires(&self, region: &RegionName) -> bool {
        self.lost.contains(region) && !self.order.is_empty() && !self.order.contains(region)
    }

    /// The membership among which votes are counted. This is `before`, except that a new or re-formed council
    /// uses the proposed members.
    pub fn electorate<'a>(&'a self, before: &'a [CouncilMember]) -> &'a [CouncilMember] {
        if before.is_empty() || self.reforms_council() {
            &self.members
        } else {
            before
        }
    }
}
