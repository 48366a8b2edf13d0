//! How a region gets a resolution: whom it asks what, and when that is enough. Free of IO: whoever uses it carries the
//! questions, its own region's first.

use crate::State;
use crate::model::council::{BallotId, CouncilAnswer, CouncilMember, Motion, VotedFor};
use crate::vocabulary::RegionName;
use std::collections::{BTreeMap, BTreeSet};

/// One attempt to decide the next resolution.
#[derive(Debug, Clone)]
pub struct Candidacy {
    number: u64,
    ballot: BallotId,
    before: Vec<CouncilMember>,
    wanted: Motion,
    motion: Motion,
    /// Who has pledged, and what each had voted for last.
    promises: BTreeMap<RegionName, Option<VotedFor>>,
    is_voting: bool,
    voters: BTreeSet<RegionName>,
}

/// What is to be done next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Ask these regions to pledge that they take part in no lower ballot.
    Poll(Vec<RegionName>),
    /// Ask these regions to vote for the motion.
    Ask(Vec<RegionName>),
    /// All votes that are needed are there.
    Decided,
}

impl Candidacy {
    /// Stands for `motion` as `region`, in a ballot above all that it has heard of and at least in `round`.
    pub fn begin(state: &State, region: &RegionName, motion: Motion, round: u64) -> Self {
        let number = state.newest_resolution().map_or(0, |newest| newest.number) + 1;
        let promised_round = state.ballot(number).map_or(0, |row| row.pledged.round);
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

    /// The number that is being decided.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The ballot.
    pub const fn ballot(&self) -> &BallotId {
        &self.ballot
    }

    /// The motion, which may be another than the one that was wanted: one that may have been decided is finished first.
    pub const fn motion(&self) -> &Motion {
        &self.motion
    }

    /// Who has voted for it.
    pub fn voters(&self) -> impl Iterator<Item = &RegionName> {
        self.voters.iter()
    }

    /// Notes the answer to a question. Says whether it brings the motion on.
    pub fn note(&mut self, region: &RegionName, answer: &CouncilAnswer) -> bool {
        match answer {
            CouncilAnswer::Pledged(voted) if !self.is_voting => {
                let voted = voted.as_deref().cloned();
                self.promises.insert(region.clone(), voted).is_none()
            }
            CouncilAnswer::Voted if self.is_voting => self.voters.insert(region.clone()),
            _ => false,
        }
    }

    /// What is to be done now.
    pub fn step(&mut self) -> Step {
        if !self.is_voting {
            self.motion = self.possibly_chosen().unwrap_or(&self.wanted).clone();
            let pledged: Vec<&RegionName> = self.promises.keys().collect();
            if !self.motion.is_decided_by(&self.before, &pledged) {
                return Step::Poll(self.missing(|region| self.promises.contains_key(region)));
            }
            self.is_voting = true;
        }
        let voters: Vec<&RegionName> = self.voters.iter().collect();
        match self.motion.is_decided_by(&self.before, &voters) {
            true => Step::Decided,
            false => Step::Ask(self.missing(|region| self.voters.contains(region))),
        }
    }

    /// Of those whose word counts, who has not given it.
    fn missing(&self, given: impl Fn(&RegionName) -> bool) -> Vec<RegionName> {
        let regions = self.motion.electors(&self.before).map(|member| &member.region);
        regions.filter(|region| !given(region)).cloned().collect()
    }

    /// The motion that may have been decided in a lower ballot: the one voted for last. A first resolution, also of a council that is
    /// founded anew, and one without a majority need all whose votes count: one that has pledged and voted for something else, or for nothing, shows that it was
    /// not decided, and never will be.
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
            |motion: &Motion| self.before.is_empty() || motion.is_unfenced() || motion.founds_anew();
        let kind = |motion: &Motion| (motion.is_unfenced(), motion.founds_anew());
        // What one region decides alone stands beside what a majority does, until one gives way.
        motions.find(|motion| {
            kind(motion) == kind(&self.wanted) && (!needs_all(motion) || may_be_decided(motion))
        })
    }
}
