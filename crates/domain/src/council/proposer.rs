//! The proposer role of Paxos, without IO. The caller sends the requests, to its own region first, and passes
//! the responses back.

use crate::State;
use crate::model::council::{BallotId, BallotResponse, CouncilMember, Motion, VotedFor};
use crate::vocabulary::RegionName;
use std::collections::{BTreeMap, BTreeSet};

/// One ballot: an attempt to decide the next resolution.
#[derive(Debug, Clone)]
pub struct Proposer {
    number: u64,
    ballot: BallotId,
    before: Vec<CouncilMember>,
    wanted: Motion,
    motion: Motion,
    /// The regions that have promised, each with its last vote.
    promises: BTreeMap<RegionName, Option<VotedFor>>,
    is_voting: bool,
    voters: BTreeSet<RegionName>,
}

/// The proposer's next step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Phase 1: request a promise from these regions.
    RequestPromises(Vec<RegionName>),
    /// Phase 2: request a vote for the proposed resolution from these regions.
    RequestVotes(Vec<RegionName>),
    /// Enough regions have voted. The resolution is decided.
    Decided,
}

impl Proposer {
    /// Starts a ballot in which `region` proposes `motion`. Its round is at least `round`, and above any that
    /// this region has promised.
    pub fn begin(state: &State, region: &RegionName, motion: Motion, round: u64) -> Self {
        let number = state.newest_resolution().map_or(0, |newest| newest.number) + 1;
        let promised_round = state.ballot(number).map_or(0, |row| row.promised.round);
        Self {
            number,
            ballot: BallotId {
                round: round.max(promised_round.saturating_add(1)),
                region: region.clone(),
            },
            before: state.council().to_vec(),
            wanted: motion.clone(),
            motion,
            promises: BTreeMap::new(),
            is_voting: false,
            voters: BTreeSet::new(),
        }
    }

    /// The number of the resolution being decided.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The ballot's id.
    pub const fn ballot(&self) -> &BallotId {
        &self.ballot
    }

    /// The resolution being proposed. It differs from the requested one if an earlier proposal may already
    /// have been chosen, because Paxos must complete that one first.
    pub const fn motion(&self) -> &Motion {
        &self.motion
    }

    /// The regions that have voted for the proposal.
    pub fn voters(&self) -> impl Iterator<Item = &RegionName> {
        self.voters.iter()
    }

    /// Records a region's response. Returns whether it is a new promise or vote for the current phase.
    pub fn record_response(&mut self, region: &RegionName, answer: &BallotResponse) -> bool {
        match answer {
            BallotResponse::Promised(voted) if !self.is_voting => {
                let voted = voted.as_deref().cloned();
                self.promises.insert(region.clone(), voted).is_none()
            }
            BallotResponse::Voted if self.is_voting => self.voters.insert(region.clone()),
            _ => false,
        }
    }

    /// Returns the next step, and enters phase 2 once enough regions have promised.
    pub fn step(&mut self) -> Step {
        if !self.is_voting {
            self.motion = self.possibly_chosen().unwrap_or(&self.wanted).clone();
            let promised: Vec<&RegionName> = self.promises.keys().collect();
            if !self.motion.is_decided_by(&self.before, &promised) {
                return Step::RequestPromises(self.missing(|region| self.promises.contains_key(region)));
            }
            self.is_voting = true;
        }
        let voters: Vec<&RegionName> = self.voters.iter().collect();
        if self.motion.is_decided_by(&self.before, &voters) {
            Step::Decided
        } else {
            Step::RequestVotes(self.missing(|region| self.voters.contains(region)))
        }
    }

    /// The voters for which `given` is false.
    fn missing(&self, given: impl Fn(&RegionName) -> bool) -> Vec<RegionName> {
        let regions = self.motion.electors(&self.before).map(|member| &member.region);
        regions.filter(|region| !given(region)).cloned().collect()
    }

    /// The proposal that a lower ballot may already have chosen: the one with the highest vote among the
    /// promises.
    ///
    /// The first resolution, a re-forming and a break-glass resolution need every voter's vote. One promise
    /// without a vote for such a proposal shows that it was not chosen and never will be, so it is skipped.
    fn possibly_chosen(&self) -> Option<&Motion> {
        let mut votes: Vec<&VotedFor> = self.promises.values().flatten().collect();
        votes.sort_by(|a, b| b.ballot.cmp(&a.ballot));
        let may_be_decided = |motion: &Motion| {
            let electors = motion.electors(&self.before);
            let mut promises = electors.filter_map(|member| self.promises.get(&member.region));
            promises.all(|voted| voted.as_ref().is_some_and(|voted| voted.motion.is_same(motion)))
        };
        let mut motions = votes.into_iter().map(|voted| &voted.motion);
        let needs_all =
            |motion: &Motion| self.before.is_empty() || motion.is_break_glass() || motion.reforms_council();
        let kind = |motion: &Motion| (motion.is_break_glass(), motion.reforms_council());
        // Complete only proposals of the same kind. A break-glass resolution may conflict with a majority's,
        // until an operator resolves the split brain.
        motions.find(|motion| {
            kind(motion) == kind(&self.wanted) && (!needs_all(motion) || may_be_decided(motion))
        })
    }
}
