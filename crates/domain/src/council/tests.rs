//! Simulates competing proposers on a lossy network. Each number must get exactly one resolution.

use super::{Proposer, Step};
use crate::model::command::{PledgeBallot, VoteForMotion};
use crate::model::council::{BallotResponse, CouncilMember, Motion, Resolution, Vote};
use crate::model::recovery::Loss;
use crate::model::rows::{PeerRegion, Row};
use crate::tests::test_region::{START, TestRegion};
use crate::vocabulary::{Incarnation, RegionName};
use crate::{Command, KmsError, Reply};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

const SEEDS: u64 = 1_000;
const STEPS: usize = 1_500;

fn name(n: usize) -> RegionName {
    ["ap-south-1", "eu-west-1", "sa-east-1", "us-east-1"][n]
        .parse()
        .unwrap()
}

fn member(n: usize) -> CouncilMember {
    let byte = u8::try_from(n).unwrap();
    CouncilMember {
        region: name(n),
        incarnation: Incarnation([byte; 16]),
        signing_public: [byte; 32],
    }
}

fn digest(number: u64, motion: &Motion) -> [u8; 32] {
    let mut hasher = DefaultHasher::new();
    (number, format!("{motion:?}")).hash(&mut hasher);
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&hasher.finish().to_be_bytes());
    digest
}

/// Builds region `n`, paired with the other three.
fn region(n: usize) -> TestRegion {
    let mut region = TestRegion::new();
    let mut row = region.state.region().unwrap().as_ref().clone();
    let own = member(n);
    (row.name, row.incarnation, row.signing_public) = (own.region, own.incarnation, own.signing_public);
    let mut rows: Vec<Row> = region.state.rows().collect();
    rows.retain(|row| !matches!(row, Row::Region(_)));
    rows.push(Row::Region(Arc::new(row)));
    for other in (0..4).filter(|other| *other != n).map(member) {
        rows.push(Row::Peer(Arc::new(PeerRegion {
            name: other.region,
            incarnation: other.incarnation,
            signing_public: other.signing_public,
            hpke_key: 1,
            hpke_public: Arc::from([0; 8]),
            hpke_valid_until: START,
            issuing_ca_spki_sha256: [0; 32],
            endpoints: vec!["https://localhost:1".to_owned()],
            pinned_only: false,
            is_witness: false,
        })));
    }
    region.state = crate::State::from_rows(rows);
    region
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % bound
    }
}

/// Four regions, each with at most one running ballot.
struct World {
    random: Random,
    regions: Vec<TestRegion>,
    proposers: Vec<Option<Proposer>>,
    /// The first resolution that was decided for each number.
    decided: BTreeMap<u64, Resolution>,
    lossy: bool,
}

impl World {
    fn new(seed: u64) -> Self {
        Self {
            random: Random(seed),
            regions: (0..4).map(region).collect(),
            proposers: vec![None; 4],
            decided: BTreeMap::new(),
            lossy: true,
        }
    }

    /// A random proposal of region `n`. The first has all regions as members. Later ones declare a member
    /// lost, or choose any members that include `n`.
    fn random_motion(&mut self, n: usize) -> Motion {
        let state = &self.regions[n].state;
        let previous = state.newest_resolution().map_or([0; 32], |newest| newest.digest);
        let before = state.council().to_vec();
        let names_lost = !before.is_empty() && self.random.below(4) == 0;
        let bits = if before.is_empty() {
            15
        } else {
            self.random.below(16) | 1 << n
        };
        let members: Vec<_> = if names_lost {
            before.clone()
        } else {
            (0..4)
                .filter(|other| bits & 1 << other != 0)
                .map(member)
                .collect()
        };
        let names: Vec<RegionName> = members.iter().map(|member| member.region.clone()).collect();
        let (order, lost) = if names_lost && names.len() > 2 {
            (names.clone(), vec![names[names.len() - 1].clone()])
        } else {
            (Vec::new(), Vec::new())
        };
        let admitted = members
            .iter()
            .filter(|member| !before.is_empty() && !before.contains(member));
        let consents = admitted.map(|member| vote(member.region.clone())).collect();
        Motion {
            previous,
            members,
            reason: format!("{}", self.random.below(1_000)),
            operator: "alice".to_owned(),
            time: START,
            lost,
            order,
            consents,
            second_operator: None,
            founders: Vec::new(),
            failback: None,
        }
    }

    /// Sends one request of region `n`'s ballot. The request or its response may be lost.
    fn exchange(&mut self, n: usize) {
        let Some(mut proposer) = self.proposers[n].clone() else {
            return;
        };
        let step = proposer.step();
        let (recipients, votes) = match &step {
            Step::Decided => return self.decide(n, &proposer),
            Step::RequestPromises(recipients) => (recipients, false),
            Step::RequestVotes(recipients) => (recipients, true),
        };
        // A proposer queries its own region first.
        let to = if recipients.contains(&name(n)) {
            name(n)
        } else {
            recipients[self.random.below(recipients.len())].clone()
        };
        let (number, ballot) = (proposer.number(), proposer.ballot().clone());
        let command = if votes {
            let motion = proposer.motion().clone();
            Command::VoteForMotion(Box::new(VoteForMotion {
                number,
                ballot,
                motion,
            }))
        } else {
            Command::PledgeBallot(PledgeBallot { number, ballot })
        };
        let lossy = self.lossy;
        let arrives = to == name(n) || !lossy || self.random.below(4) > 0;
        let place = (0..4).find(|place| name(*place) == to).unwrap();
        if arrives {
            let answer = self.regions[place].run(command);
            let returns = to == name(n) || !lossy || self.random.below(4) > 0;
            match answer {
                Ok(Reply::Council(answer)) if returns => {
                    if matches!(answer, BallotResponse::Outbid(_) | BallotResponse::Newest(_)) {
                        self.proposers[n] = None;
                        return;
                    }
                    proposer.record_response(&to, &answer);
                }
                Ok(_) => {}
                Err(KmsError::Validation(_)) => {
                    self.proposers[n] = None;
                    return;
                }
                Err(other) => panic!("{other}"),
            }
        }
        self.proposers[n] = Some(proposer);
    }

    fn decide(&mut self, n: usize, proposer: &Proposer) {
        self.proposers[n] = None;
        let (number, motion) = (proposer.number(), proposer.motion().clone());
        let resolution = Resolution {
            number,
            digest: digest(number, &motion),
            ballot: proposer.ballot().clone(),
            votes: voters(proposer),
            motion,
        };
        let held = self.decided.entry(number).or_insert_with(|| resolution.clone());
        assert_eq!(
            held.motion, resolution.motion,
            "two different resolutions have the number {number}"
        );
    }

    /// Lets a random region adopt its next resolution.
    fn deliver_resolution(&mut self) {
        let n = self.random.below(4);
        let next = self.regions[n]
            .state
            .newest_resolution()
            .map_or(0, |newest| newest.number)
            + 1;
        if let Some(resolution) = self.decided.get(&next).cloned() {
            let adopted = self.regions[n].run(Command::AdoptResolution(Box::new(resolution)));
            assert_eq!(adopted, Ok(Reply::Done));
        }
    }

    /// Asserts liveness: with a reliable network and a single proposer, a resolution is decided despite any
    /// unfinished ballots.
    fn assert_progress(&mut self) {
        self.lossy = false;
        self.proposers = vec![None; 4];
        for _ in 0..STEPS {
            self.deliver_resolution();
        }
        let (before, mut round) = (self.decided.len(), 0);
        let candidate =
            |region: &TestRegion| region.state.council().is_empty() || region.state.is_council_member();
        let n = self
            .regions
            .iter()
            .position(candidate)
            .expect("a council has members");
        for _ in 0..STEPS {
            if self.proposers[n].is_none() {
                round += 1;
                let random_motion = self.random_motion(n);
                let proposer = Proposer::begin(&self.regions[n].state, &name(n), random_motion, round);
                self.proposers[n] = Some(proposer);
            }
            self.exchange(n);
            if self.decided.len() > before {
                return;
            }
        }
        panic!("no further resolution can be decided");
    }

    fn run(&mut self) {
        for _ in 0..STEPS {
            let n = self.random.below(4);
            match self.random.below(20) {
                0 => {
                    let random_motion = self.random_motion(n);
                    let state = &self.regions[n].state;
                    self.proposers[n] = Some(Proposer::begin(state, &name(n), random_motion, 0));
                }
                1 => self.proposers[n] = None,
                2 => self.deliver_resolution(),
                _ => self.exchange(n),
            }
        }
    }
}

fn voters(proposer: &Proposer) -> Vec<Vote> {
    proposer.voters().cloned().map(vote).collect()
}

fn vote(region: RegionName) -> Vote {
    Vote {
        region,
        signature: [0; 64],
    }
}

#[test]
fn competing_proposers_decide_one_resolution_per_number() {
    let mut decided = BTreeMap::new();
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        world.run();
        *decided.entry(world.decided.len()).or_insert(0) += 1;
        world.assert_progress();
    }
    let busy: u64 = decided
        .iter()
        .filter(|(count, _)| **count >= 3)
        .map(|(_, runs)| runs)
        .sum();
    assert!(
        busy > SEEDS / 10,
        "too few runs decided three resolutions: {decided:?}"
    );
}

/// No primary tracks that incarnation's copies any more, so its return would block rotations.
#[test]
fn incarnation_dismissed_while_lost_cannot_rejoin() {
    let mut region = region(0);
    let resolution = |number: u64, members: &[usize], lost: &[usize]| {
        let motion = Motion {
            previous: [0; 32],
            members: members.iter().copied().map(member).collect(),
            reason: String::new(),
            operator: String::new(),
            time: START,
            lost: lost.iter().copied().map(name).collect(),
            order: Vec::new(),
            consents: Vec::new(),
            second_operator: None,
            founders: Vec::new(),
            failback: None,
        };
        Row::Resolution(Arc::new(Resolution {
            number,
            digest: [0; 32],
            ballot: crate::model::council::BallotId {
                round: 1,
                region: name(0),
            },
            motion,
            votes: Vec::new(),
        }))
    };
    let loss = |is_lost| {
        Row::Loss(Arc::new(Loss {
            region: name(3),
            resolutions: vec![2],
            is_lost,
            was_restored: false,
            merged: Vec::new(),
            merged_count: 0,
        }))
    };
    let mut rows: Vec<Row> = region.state.rows().collect();
    rows.extend([
        resolution(1, &[0, 1, 2, 3], &[]),
        resolution(2, &[0, 1, 2, 3], &[3]),
        loss(true),
    ]);
    region.state = crate::State::from_rows(rows.clone());
    assert!(
        !region.state.was_dismissed_while_lost(&member(3)),
        "it is a member, and may return"
    );
    rows.push(resolution(3, &[0, 1, 2], &[]));
    region.state = crate::State::from_rows(rows.clone());
    assert!(region.state.was_dismissed_while_lost(&member(3)));
    let recreated = CouncilMember {
        incarnation: Incarnation([99; 16]),
        ..member(3)
    };
    assert!(
        !region.state.was_dismissed_while_lost(&recreated),
        "the region was re-created"
    );
    rows.push(loss(false));
    region.state = crate::State::from_rows(rows);
    assert!(
        !region.state.was_dismissed_while_lost(&member(3)),
        "it had returned before it was dismissed"
    );
}
