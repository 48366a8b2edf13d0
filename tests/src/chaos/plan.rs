//! What a run will do, all of it from one seed, and how much of it must have happened for the run to count.

use crate::chaos::history::Kind;
use clap::ValueEnum;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

/// Something that is done to the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fault {
    /// What.
    pub kind: FaultKind,
    /// Where, unless it is everywhere.
    pub region: String,
}

/// What can be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum FaultKind {
    /// kill -9 of a region's leader; started again later.
    KillLeader,
    /// kill -9 of a node that does not lead; started again later.
    KillFollower,
    /// kill -9, the disk emptied, the node replaced under a new id.
    WipeAndReplace,
    /// All nodes of a region stopped in good order, and started again later.
    StopRegion,
    /// kill -9 of every node of every region at once, and all started again.
    KillAll,
    /// Nothing passes between a region and the others.
    CutLinks,
    /// Calls do not pass, or their answers do not.
    CutLinksOneWay,
    /// Everything takes up to 400 ms longer each way.
    DelayLinks,
    /// A few kilobytes pass in a second.
    LimitLinks,
    /// Connections are reset in the middle of messages.
    BreakLinks,
    /// SIGSTOP of any node, and SIGCONT.
    FreezeNode,
    /// The same of all nodes of a region.
    FreezeRegion,
    /// Somebody else takes every block of a node's disk. Needs root.
    FillDisk,
    /// A node's syncs fail.
    FailSync,
    /// One bit of a node's log, image or snapshot.
    FlipBit,
    /// A node's clock jumps, and back.
    JumpClock,
    /// Node after node becomes another version.
    RestartRolling,
    /// A node joins, and another one leaves.
    Churn,
    /// A region that lives is named lost.
    PromoteNeedlessly,
    /// A region is cut off, named lost, and goes on serving its callers until the links are mended.
    PromoteCutOff,
}

impl FaultKind {
    /// All there are.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::KillLeader => "leader killed",
            Self::KillFollower => "follower killed",
            Self::WipeAndReplace => "disk wiped, node replaced",
            Self::StopRegion => "region stopped",
            Self::KillAll => "all nodes killed",
            Self::CutLinks => "links cut",
            Self::CutLinksOneWay => "links cut one way",
            Self::DelayLinks => "links delayed",
            Self::LimitLinks => "bandwidth limited",
            Self::BreakLinks => "connections reset",
            Self::FreezeNode => "node frozen",
            Self::FreezeRegion => "region frozen",
            Self::FillDisk => "disk full",
            Self::FailSync => "sync failed",
            Self::FlipBit => "bit flipped",
            Self::JumpClock => "clock jumped",
            Self::RestartRolling => "version changed",
            Self::Churn => "members changed",
            Self::PromoteNeedlessly => "healthy region failed over",
            Self::PromoteCutOff => "partition and failover",
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            FaultKind::KillAll => write!(f, "{}", self.kind),
            kind => write!(f, "{kind} in {}", self.region),
        }
    }
}

/// One fault and its timing.
#[derive(Debug, Clone)]
pub struct Step {
    /// Load without a fault before it.
    pub quiet: Duration,
    /// The fault.
    pub fault: Fault,
    /// How long the damage lasts after the rest has recovered, before it is mended.
    pub held: Duration,
}

/// A run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Where all choices come from.
    pub seed: u64,
    /// Faults in order.
    pub steps: Vec<Step>,
    /// Another build of the server, to which nodes change.
    pub other_program: Option<PathBuf>,
    /// Load after the last fault.
    pub quiet_at_the_end: Duration,
    /// Callers in each region.
    pub callers_per_region: u64,
    /// Keys of one kind that a region makes at most.
    pub keys_per_region_max: usize,
    /// Acknowledged calls of each kind without which the run proves nothing.
    pub least: Vec<(Kind, u64)>,
    /// Encrypts on surely disabled keys without which the run proves nothing.
    pub least_tested_encrypts: u64,
}

impl Plan {
    /// The short form: each fault, in about a minute.
    pub fn short(seed: u64, regions: &[String]) -> Self {
        let count = |kind| match kind {
            FaultKind::KillLeader => 3,
            FaultKind::PromoteCutOff => 2,
            _ => 1,
        };
        Self::new(seed, regions, count, 1, 300..1_500)
    }

    /// The long form: about half an hour of faults.
    pub fn long(seed: u64, regions: &[String]) -> Self {
        let count = |kind| match kind {
            FaultKind::KillFollower | FaultKind::WipeAndReplace => 6,
            FaultKind::StopRegion => 5,
            FaultKind::KillAll => 10,
            FaultKind::PromoteCutOff => 50,
            _ => 20,
        };
        Self::new(seed, regions, count, 5, 300..3_000)
    }

    /// How often each kind of fault is planned.
    pub fn planned(&self, kind: FaultKind) -> usize {
        self.steps.iter().filter(|step| step.fault.kind == kind).count()
    }

    fn new(
        seed: u64,
        regions: &[String],
        count: fn(FaultKind) -> usize,
        scale: u64,
        held_ms: Range<u64>,
    ) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut faults = Vec::new();
        for kind in FaultKind::all() {
            // Every region gets its turn before any gets a second one.
            let mut turns = regions.to_vec();
            turns.shuffle(&mut random);
            faults.extend(
                turns
                    .iter()
                    .cycle()
                    .take(count(kind))
                    .cloned()
                    .map(|region| Fault { kind, region }),
            );
        }
        faults.shuffle(&mut random);
        let mut between = |ms: Range<u64>| Duration::from_millis(random.random_range(ms));
        let steps = faults
            .into_iter()
            .map(|fault| Step {
                quiet: between(200..1_200),
                held: between(held_ms.clone()),
                fault,
            })
            .collect();
        Self {
            seed,
            steps,
            other_program: None,
            quiet_at_the_end: Duration::from_secs(3),
            callers_per_region: 2,
            keys_per_region_max: 40 * usize::try_from(scale).unwrap_or(1),
            least: Kind::ALL
                .iter()
                .map(|kind| (*kind, least(*kind) * scale))
                .collect(),
            least_tested_encrypts: 10 * scale,
        }
    }
}

const fn least(kind: Kind) -> u64 {
    match kind {
        Kind::CreateKey | Kind::CreateMultiRegionKey | Kind::ReplicateKey | Kind::RotateKeyOnDemand => 10,
        Kind::UpdatePrimaryRegion => 5,
        Kind::EnableKey | Kind::DisableKey => 10,
        Kind::UpdateKeyDescription => 50,
        Kind::Encrypt | Kind::Decrypt => 200,
    }
}

/// One of `from`, chosen by `random`.
pub fn one_of<'a, T>(from: &'a [T], random: &mut SmallRng) -> Option<&'a T> {
    from.choose(random)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn regions() -> Vec<String> {
        ["a", "b", "c"].map(str::to_owned).to_vec()
    }

    #[test]
    fn same_seed_gives_same_plan() {
        let faults = |seed| {
            Plan::long(seed, &regions())
                .steps
                .into_iter()
                .map(|step| (step.fault, step.quiet, step.held))
                .collect::<Vec<_>>()
        };
        assert_eq!(faults(7), faults(7));
        assert_ne!(faults(7), faults(8));
    }

    #[test]
    fn short_and_long_plans_include_every_fault_kind() {
        let plan = Plan::long(1, &regions());
        assert_eq!(plan.planned(FaultKind::KillLeader), 20);
        assert_eq!(plan.planned(FaultKind::KillAll), 10);
        for kind in FaultKind::all() {
            assert!(Plan::short(1, &regions()).planned(kind) >= 1);
            assert!(kind <= FaultKind::KillAll || plan.planned(kind) >= 20);
        }
        assert!(plan.planned(FaultKind::WipeAndReplace) >= 3 && plan.planned(FaultKind::StopRegion) >= 3);
    }

    #[test]
    fn plan_requires_a_minimum_of_every_operation() {
        let plan = Plan::short(1, &regions());
        for kind in Kind::ALL {
            assert!(plan.least.iter().any(|(k, least)| *k == kind && *least > 0));
        }
    }
}
