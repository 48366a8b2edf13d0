//! Gives the planner every combination of what three members can be doing, and applies the admin API's checks to each
//! step that is due.

use kms_proto::admin::v1::{AutomaticFailover, NodeSeals};

use super::*;
use crate::{LossProposal, Standing, Step, automatic_steps, check_founders};
use Condition::*;

const REGIONS: [&str; 3] = [US, EU, AP];

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Condition {
    Works,
    JustStopped,
    Down,
    Empty,
    Sealed,
    RolledBack,
    /// It has a new incarnation, which no peer has pinned.
    Restored,
    /// Its peers have pinned that, but the council has not readmitted it.
    PairedAgain,
    CatchingUp,
    Hung,
    Full,
    TooOld,
    /// No peer can connect to it.
    Deaf,
    /// It can connect to no peer.
    Mute,
    /// Only the operator cannot reach it.
    Hidden,
}

const CONDITIONS: [Condition; 15] = [
    Works,
    JustStopped,
    Down,
    Empty,
    Sealed,
    RolledBack,
    Restored,
    PairedAgain,
    CatchingUp,
    Hung,
    Full,
    TooOld,
    Deaf,
    Mute,
    Hidden,
];

#[derive(Clone, Copy, Debug)]
struct Combination {
    conditions: [Condition; 3],
    /// The position of the member that the others have declared lost.
    lost: Option<usize>,
    has_witness: bool,
}

impl Combination {
    fn all() -> impl Iterator<Item = Self> {
        let count = CONDITIONS.len();
        (0..count.pow(3) * 8).map(move |number| Self {
            conditions: [0, 1, 2].map(|member| CONDITIONS[number / 8 / count.pow(member) % count]),
            lost: (number % 4).checked_sub(1),
            has_witness: number % 8 < 4,
        })
    }

    fn condition(&self, region: &str) -> Condition {
        self.conditions[position(region)]
    }

    fn is_witness(&self, region: &str) -> bool {
        self.has_witness && region == AP
    }

    /// Whether a region can commit a vote, or any other change of its own.
    fn can_write(&self, region: &str) -> bool {
        !matches!(
            self.condition(region),
            JustStopped | Down | Empty | Sealed | Hung | Full | TooOld
        )
    }

    fn serves(&self, region: &str) -> bool {
        matches!(self.condition(region), Works | Full | Deaf | Mute | Hidden)
    }

    fn view(&self, from: &str, mut peer: PeerHealth) -> PeerHealth {
        let (own, other) = (self.condition(from), self.condition(&peer.region));
        let fault = |text: &str| Some(text.to_owned());
        peer.witness = self.is_witness(&peer.region);
        peer.lost = self.lost == Some(position(&peer.region));
        peer.awaits_failback = Some(peer.lost && !peer.witness);
        if other == PairedAgain {
            (peer.incarnation, peer.awaits_readmission) = ("second".to_owned(), true);
        }

        match (own, other) {
            (Mute, _) | (_, Down | Empty | Sealed | Deaf) => {
                (peer.last_heard_ms, peer.problem) = (Some(60_000), fault("refused"))
            }
            (_, JustStopped) => (peer.last_heard_ms, peer.problem) = (Some(2_500), fault("refused")),
            (Restored, _) | (_, Restored | RolledBack) => {
                (peer.problem, peer.outage) = (fault("rejected"), fault("rejected"))
            }
            (_, Hung) => peer.outage = fault("it hangs"),
            (_, TooOld) => {
                (peer.feature_level, peer.problem) = (Some(OLDEST_SERVED_LEVEL - 1), fault("too old"))
            }
            _ => {}
        }
        if own != Mute {
            peer.write_problem = match other {
                Hung => fault("it hangs"),
                Full => fault("it is full"),
                _ => None,
            };
        }
        peer
    }

    /// What a region's only node would report.
    fn status(&self, region: &str) -> RegionStatusResponse {
        let condition = self.condition(region);
        let mut node = healthy_node(region, 1);
        node.members.truncate(1);

        let mut health = node.health.take().unwrap();
        health.peers = health
            .peers
            .into_iter()
            .map(|peer| self.view(region, peer))
            .collect();
        health.witness = self.is_witness(region);
        health.disk_full = condition == Full;
        health.automatic_failover = Some(AutomaticFailover {
            after_s: (!health.witness).then_some(300),
            ..Default::default()
        });
        health.fence_cause = match condition {
            RolledBack => Some("ROLLED_BACK"),
            Restored | PairedAgain => Some("NOT_READMITTED"),
            CatchingUp => Some("CATCHING_UP"),
            _ => None,
        }
        .map(str::to_owned);
        node.fenced_reason.clone_from(&health.fence_cause);

        match condition {
            Restored | PairedAgain => node.incarnation = "second".to_owned(),
            Hung => node.not_serving_reason = Some("it hangs".to_owned()),
            TooOld => node.feature_level = OLDEST_SERVED_LEVEL - 1,
            Empty | Sealed => {
                (node.incarnation, node.members, node.leader_id) = Default::default();
                node.is_formatted = condition == Sealed;
                node.seals = Some(NodeSeals {
                    sealed: condition == Sealed,
                    ..Default::default()
                });
                health = NodeHealth {
                    witness: health.witness,
                    ..Default::default()
                };
            }
            _ => {}
        }
        node.health = Some(health);
        node
    }

    fn observations(&self) -> Observations {
        let context = |region: &str| ContextObservation {
            name: region.to_owned(),
            nodes: vec![NodeObservation {
                endpoint: format!("https://{region}"),
                result: match self.condition(region) {
                    JustStopped | Down | Hidden => Err(NodeError::Unreachable("refused".to_owned())),
                    _ => Ok(self.status(region)),
                },
            }],
            ..Default::default()
        };
        Observations {
            now_s: NOW_S,
            contexts: REGIONS.map(context).into(),
            ..Default::default()
        }
    }

    fn peers(&self, region: &str) -> Vec<PeerHealth> {
        self.status(region).health.unwrap().peers
    }

    /// Applies the checks of PromoteAfterLoss in `proposer`.
    fn check_loss(&self, proposer: &str, proposal: LossProposal<'_>) -> Result<(), String> {
        let peers = self.peers(proposer);
        LossProposal {
            members: 3,
            ..proposal
        }
        .check(&peers)?;
        require(
            self.can_write(proposer) && self.serves(proposer),
            "the proposer does not work",
        )?;
        require(!self.is_witness(proposer), "a witness proposes")?;

        // Every survivor is asked for its copies, and break-glass leaves none.
        let others = peers
            .iter()
            .filter(|peer| !peer.lost && !proposal.named.contains(&peer.region));
        for peer in others {
            if proposal.breaks_glass {
                let is_known_to_serve = self.serves(&peer.region) && self.condition(&peer.region) != Hidden;
                require(!is_known_to_serve, "break-glass declares a working member lost")?;
            } else {
                require(
                    Standing::of(peer).is_running && self.can_write(&peer.region),
                    "a survivor cannot vote",
                )?;
            }
        }
        Ok(())
    }

    fn check(&self, step: &Step) -> Result<(), String> {
        let region = step.region.as_str();
        let breaks_glass = step.decision == Some(Decision::BreakGlass);
        match &step.action {
            Action::FailOver { lost, to } => {
                let although_it_answers = step.decision == Some(Decision::StillServing);
                let proposal = LossProposal {
                    named: lost,
                    breaks_glass,
                    although_it_answers,
                    ..Default::default()
                };
                self.check_loss(to, proposal)
            }
            Action::Readmit { by } => {
                require(
                    self.condition(region) == PairedAgain,
                    "the region is not paired again",
                )?;
                let named = std::slice::from_ref(&step.region);
                let proposal = LossProposal {
                    named,
                    breaks_glass,
                    although_it_answers: true,
                    ..Default::default()
                };
                self.check_loss(by, proposal)
            }
            Action::Refound { without } => {
                check_founders(&self.peers(region), without)?;
                let is_founder = |name: &&str| {
                    self.condition(name) == PairedAgain && !without.iter().any(|other| other == name)
                };
                require(
                    REGIONS.into_iter().filter(is_founder).count() >= 2,
                    "too few founders",
                )
            }
            Action::Restore { .. } | Action::CreateWitness => require(
                matches!(self.condition(region), Empty | RolledBack),
                "the data is in use",
            ),
            Action::Pair { with } => require(
                self.can_write(region) && self.can_write(with),
                "a side cannot write",
            ),
            Action::FailBack { from } => {
                let mut peers = self.peers(from).into_iter();
                let has_returned = peers.any(|peer| peer.region == region && Standing::of(&peer).works());
                require(
                    has_returned && self.can_write(from) && self.can_write(region),
                    "a side does not work",
                )
            }
            Action::Unseal => require(self.condition(region) == Sealed, "the region is not sealed"),
            Action::Wait | Action::ByHand => Ok(()),
            action => Err(format!("{action:?} is not expected")),
        }
    }

    /// Returns the first fault of the plan and of the automatic steps.
    fn judge(&self) -> Result<(), String> {
        let observations = self.observations();
        let plan = diagnose(&observations).plan;

        for region in REGIONS {
            match plan.iter().find(|step| step.region == region) {
                Some(due) => self
                    .check(due)
                    .map_err(|fault| format!("{:?} for {region}: {fault}", due.action))?,
                None => {
                    // Only its peers can tell that a region with a quorum has a fault.
                    let is_reached =
                        |peer: &&str| *peer != region && matches!(self.condition(peer), Works | Full | Deaf);
                    let needs_step = match self.condition(region) {
                        Down | Empty | Sealed | RolledBack | TooOld => true,
                        Hung | Full => REGIONS.iter().any(is_reached),
                        _ => false,
                    };
                    require(!needs_step, &format!("{region} has no step"))?;
                }
            }
        }

        for site in [US, EU] {
            let candidates = automatic_steps(&observations, site).into_iter();
            for step in candidates.filter(|step| step.wait.as_ref().is_ok_and(|wait| wait.is_ready)) {
                let named = std::slice::from_ref(&step.region);
                self.check_loss(
                    site,
                    LossProposal {
                        named,
                        ..Default::default()
                    },
                )?;
                require(
                    !self.serves(&step.region),
                    "an automatic failover stops calls that work",
                )?;
            }
        }
        Ok(())
    }
}

fn position(region: &str) -> usize {
    REGIONS.iter().position(|name| *name == region).unwrap()
}

fn require(holds: bool, fault: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| fault.to_owned())
}

#[test]
fn every_step_that_is_due_passes_the_checks_of_the_admin_api() {
    let mut faults: std::collections::BTreeMap<String, (usize, Combination)> = Default::default();
    for combination in Combination::all() {
        if let Err(fault) = combination.judge() {
            faults.entry(fault).or_insert((0, combination)).0 += 1;
        }
    }

    let lines = faults
        .iter()
        .map(|(fault, (count, first))| format!("{count} times: {fault}, first in {first:?}\n"));
    assert!(faults.is_empty(), "{}", String::from_iter(lines));
}

#[test]
fn site_that_serves_no_call_fails_over_automatically() {
    // A witness that can open no connection still votes.
    let outages = [Down, Empty, Sealed, RolledBack, Restored, PairedAgain, Hung];
    for (condition, witness) in outages
        .into_iter()
        .flat_map(|outage| [(outage, Works), (outage, Mute)])
    {
        let combination = Combination {
            conditions: [condition, Works, witness],
            lost: None,
            has_witness: true,
        };
        let steps = automatic_steps(&combination.observations(), EU);
        assert!(
            steps[0].wait.as_ref().is_ok_and(|wait| wait.is_ready),
            "{combination:?}: {steps:?}"
        );
    }
}

#[test]
fn site_that_only_refuses_changes_fails_over_only_by_a_decision() {
    let combination = Combination {
        conditions: [Full, Works, Works],
        lost: None,
        has_witness: true,
    };
    assert_eq!(automatic_steps(&combination.observations(), EU), []);

    let report = diagnose(&combination.observations());
    assert_eq!(report.plan[0].decision, Some(Decision::StillServing));
    assert_eq!(report.plan[1].description, "Repair us-east-1: it is full.");
    let answer = report.regions[0].answers.last().unwrap();
    assert_eq!(
        answer.text,
        "none follows, because us-east-1 still serves some calls"
    );
}
