//! The plan of a run: its faults, derived from one seed, and the minimum activity needed for a valid result.

use crate::chaos::history::Kind;
use clap::ValueEnum;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

/// The number of parts into which a long run can be split.
pub const PARTS: u64 = 4;

/// A fault to inject.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// The affected region. Ignored for faults that affect all regions.
    pub region: String,
}

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum FaultKind {
    /// Kill a region's leader with SIGKILL, and restart it later.
    KillLeader,
    /// Kill a follower with SIGKILL, and restart it later.
    KillFollower,
    /// Kill a node, delete its data, and replace it with a node that has a new id.
    WipeAndReplace,
    /// Stop all nodes of a region gracefully, and restart them later.
    StopRegion,
    /// Kill all nodes of all regions at once with SIGKILL, and restart them.
    KillAll,
    /// Partition a region from the others.
    CutLinks,
    /// Block either the requests or the responses between a region and the others.
    CutLinksOneWay,
    /// Add up to 400 ms of latency in each direction between a region and the others.
    DelayLinks,
    /// Limit a region's links to a few kilobytes per second.
    LimitLinks,
    /// Reset a region's connections to other regions in the middle of messages.
    BreakLinks,
    /// Pause a node with SIGSTOP, and resume it later.
    FreezeNode,
    /// Pause all nodes of a region with SIGSTOP, and resume them later.
    FreezeRegion,
    /// Fill a node's disk with an unrelated file. Needs root.
    FillDisk,
    /// Make a node's disk syncs fail.
    FailSync,
    /// Flip one bit in a node's log, image or snapshot.
    FlipBit,
    /// Move a node's clock forward or back, and restore it later.
    JumpClock,
    /// Upgrade or roll back a region's nodes one at a time.
    RestartRolling,
    /// Add a node and remove another.
    Churn,
    /// Fail over from a region that is healthy and reachable.
    PromoteNeedlessly,
    /// Partition a region and fail over from it while it keeps serving its own callers.
    PromoteCutOff,
    /// Silently drop packets between some nodes of a region, in one direction or both. Needs root.
    DropPackets,
    /// Drop the large packets on a leader's links, as a wrong MTU does. Needs root.
    DropLargePackets,
    /// Limit the bandwidth towards a follower to a few megabits per second. Needs root.
    LimitFollower,
    /// Freeze the file system of a leader or a follower, so that its writes hang. Needs root.
    FreezeDisk,
    /// Delete, empty or alter a file in a region's backup store.
    DamageBackup,
    /// Replace a region's backup folder with an empty one, as a lost mount does, and put it back later.
    UnmountBackups,
}

impl FaultKind {
    /// All kinds.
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
            Self::DropPackets => "packets dropped",
            Self::DropLargePackets => "large packets dropped",
            Self::LimitFollower => "slow link to a follower",
            Self::FreezeDisk => "disk frozen",
            Self::DamageBackup => "backup damaged",
            Self::UnmountBackups => "backups unmounted",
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
    /// How long the load runs undisturbed before the fault.
    pub quiet: Duration,
    /// The fault.
    pub fault: Fault,
    /// How long the fault stays in place after the rest of the cluster has recovered.
    pub held: Duration,
}

/// The plan of one run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed for all random choices.
    pub seed: u64,
    /// Faults in order.
    pub steps: Vec<Step>,
    /// Another `kmsd` binary to use for rolling upgrades.
    pub other_program: Option<PathBuf>,
    /// The minimum time that the load continues after the last fault.
    pub quiet_at_the_end: Duration,
    /// The number of callers in each region.
    pub callers_per_region: u64,
    /// The maximum number of single-Region keys, and of multi-Region keys, that each region creates.
    pub keys_per_region_max: usize,
    /// The minimum number of acknowledged calls of each kind for a valid run.
    pub least: Vec<(Kind, u64)>,
    /// The minimum number of Encrypt calls, and of batch items, on definitely disabled keys for a valid run.
    pub least_disabled_uses: u64,
    /// The minimum number of batch items that must be found in the audit trails for a valid run.
    pub least_audited_items: u64,
}

impl Plan {
    /// Builds a plan that injects every kind of fault in about a minute.
    pub fn short(seed: u64, regions: &[String]) -> Self {
        let count = |kind| match kind {
            FaultKind::KillLeader | FaultKind::PromoteCutOff => 2,
            _ => 1,
        };
        Self::new(seed, regions, count, 1, 100..400, 300..1_200)
    }

    /// Builds a plan with about 500 faults.
    pub fn long(seed: u64, regions: &[String]) -> Self {
        let count = |kind| match kind {
            FaultKind::KillFollower | FaultKind::WipeAndReplace => 6,
            FaultKind::StopRegion => 5,
            FaultKind::KillAll => 10,
            FaultKind::PromoteCutOff => 50,
            _ => 20,
        };
        Self::new(seed, regions, count, 5, 200..1_200, 300..3_000)
    }

    /// Keeps one of [`PARTS`] parts, counted from 1. Each kind of fault is dealt out in turn, so the parts add up to
    /// the whole plan's number of each kind, even if their seeds differ.
    pub fn keep_part(&mut self, part: u64) {
        let mut dealt = BTreeMap::new();

        for step in std::mem::take(&mut self.steps) {
            let count = dealt.entry(step.fault.kind).or_insert(0);
            if *count % PARTS + 1 == part {
                self.steps.push(step);
            }
            *count += 1;
        }
    }

    /// Returns how many faults of this kind are planned.
    pub fn planned(&self, kind: FaultKind) -> usize {
        self.steps.iter().filter(|step| step.fault.kind == kind).count()
    }

    fn new(
        seed: u64,
        regions: &[String],
        count: fn(FaultKind) -> usize,
        scale: u64,
        quiet_ms: Range<u64>,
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
                quiet: between(quiet_ms.clone()),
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
            least_disabled_uses: 10 * scale,
            least_audited_items: 100,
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
        Kind::BatchEncrypt | Kind::BatchDecrypt | Kind::BatchReEncrypt | Kind::BatchGenerateDataKey => 50,
    }
}

/// Picks a random element of `from`.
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
    fn parts_add_up_to_the_long_plan_and_each_has_every_kind() {
        for kind in FaultKind::all() {
            let mut planned = 0;
            for part in 1..=PARTS {
                let mut plan = Plan::long(part, &regions());
                plan.keep_part(part);

                assert!(plan.planned(kind) > 0, "part {part} lacks {kind:?}");
                planned += plan.planned(kind);
            }

            assert_eq!(planned, Plan::long(0, &regions()).planned(kind));
        }
    }

    #[test]
    fn plan_requires_a_minimum_of_every_operation() {
        let plan = Plan::short(1, &regions());
        for kind in Kind::ALL {
            assert!(plan.least.iter().any(|(k, least)| *k == kind && *least > 0));
        }
    }
}
