//! The steps of a run: an operator's tasks, and what goes wrong meanwhile.

use super::installation::SITES;
use crate::chaos::plan::FaultKind;
use clap::ValueEnum;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, Instant};

/// How long `kmsctl status` may take to report a problem. docs/concepts/guarantees.md lists these delays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delay {
    /// Status reports it within seconds.
    Usual,
    /// A node must first read its files again.
    FileCheck,
    /// The leader of this site must first rehearse a restore.
    Rehearsal(&'static str),
}

/// The faults that need neither a proxy between the regions nor a change of members.
const FAULTS: [FaultKind; 14] = [
    FaultKind::KillLeader,
    FaultKind::KillFollower,
    FaultKind::StopRegion,
    FaultKind::KillAll,
    FaultKind::FreezeNode,
    FaultKind::FreezeRegion,
    FaultKind::FillDisk,
    FaultKind::FailSync,
    FaultKind::FlipBit,
    FaultKind::JumpClock,
    FaultKind::DropPackets,
    FaultKind::DropLargePackets,
    FaultKind::LimitFollower,
    FaultKind::FreezeDisk,
];

/// What the operator does in one site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Task {
    /// Renew all certificates.
    RenewCertificates,
    /// Add a seal of shares, or remove it.
    ChangeSeals,
    /// Rotate the root key.
    RotateRootKey,
    /// Rotate the wrapping key.
    RotateWrappingKey,
    /// Replace a node, which may still run.
    ReplaceNode,
    /// Fail over from the site. Status must then lead to the failback.
    FailOver,
    /// Restore the site after the loss of all its disks. Status must then lead to its readmission.
    Restore,
    /// Do nothing but revoke, while the site stops and starts at random.
    Flap,
    /// Revoke another operator's certificate.
    RevokeOperator,
    /// Revoke a KMIP client's certificate.
    RevokeKmipClient,
    /// Block an access key in all regions.
    BlockAccessKey,
    /// Delete an access key.
    DeleteAccessKey,
    /// Delete a user's IAM policy.
    DeletePolicy,
    /// Revoke a grant.
    RevokeGrant,
    /// Disable a protected key.
    DisableKey,
    /// Install a node's new certificate, but not its private key.
    OmitPrivateKey,
    /// Mistype a setting of a running node.
    MistypeSetting,
    /// Delete a running node's root key file, or replace it with the first one.
    LoseRootKeyFile,
    /// Alter one bit of the newest backup.
    AlterBackup,
    /// Delete the newest backup or one of the newest segments.
    DeleteBackupFile,
}

impl Task {
    /// Whether the task itself stops nodes of its site.
    pub(super) const fn stops_nodes(self) -> bool {
        matches!(
            self,
            Self::ReplaceNode | Self::FailOver | Self::Restore | Self::Flap
        )
    }

    /// How long status may take to report what the task damages in a site.
    pub(super) const fn delay(self, site: &'static str) -> Delay {
        match self {
            Self::OmitPrivateKey | Self::MistypeSetting | Self::LoseRootKeyFile => Delay::FileCheck,
            Self::AlterBackup | Self::DeleteBackupFile => Delay::Rehearsal(site),
            _ => Delay::Usual,
        }
    }

    fn allows(self, mishap: Mishap) -> bool {
        match mishap {
            Mishap::None => true,
            _ if self == Self::Flap => false,
            Mishap::Interrupt | Mishap::Repeat | Mishap::LeaveOut if self.stops_nodes() => true,
            _ if self.stops_nodes() => false,
            // The other tasks only damage files, and run no command that a mishap could disturb.
            _ => self.delay(SITES[0]) == Delay::Usual,
        }
    }
}

/// What goes wrong during a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mishap {
    /// Nothing goes wrong.
    None,
    /// Commands are killed, and the operator runs them again.
    Interrupt,
    /// A command is killed, and the operator forgets the task.
    Abandon,
    /// The operator runs each command twice.
    Repeat,
    /// A node is down, and the operator starts it only if a command keeps failing.
    LeaveOut,
    /// The sites cannot reach each other.
    Partition,
    /// The S3 server does not respond.
    FreezeStore,
    /// A fault hits the site.
    Fault(FaultKind),
}

impl Mishap {
    const OWN: [Self; 7] = [
        Self::None,
        Self::Interrupt,
        Self::Abandon,
        Self::Repeat,
        Self::LeaveOut,
        Self::Partition,
        Self::FreezeStore,
    ];

    fn all() -> impl Iterator<Item = Self> {
        Self::OWN.into_iter().chain(FAULTS.map(Self::Fault))
    }

    fn name(self) -> String {
        match self {
            Self::None => "none".into(),
            Self::Interrupt => "interrupt".into(),
            Self::Abandon => "abandon".into(),
            Self::Repeat => "repeat".into(),
            Self::LeaveOut => "leave-out".into(),
            Self::Partition => "partition".into(),
            Self::FreezeStore => "freeze-store".into(),
            Self::Fault(kind) => name_of(kind),
        }
    }
}

fn name_of(value: impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// A task with its mishap. Its text form is `TASK[+MISHAP][@SITE][!]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    pub(super) task: Task,
    pub(super) mishap: Mishap,
    pub(super) region: &'static str,
    /// Whether the claims that need restarts are tested afterwards, which `!` stands for. A restart can repair a fault
    /// before the next step meets it, so most steps have none.
    pub(super) restarts: bool,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&name_of(self.task))?;
        if self.mishap != Mishap::None {
            write!(f, "+{}", self.mishap.name())?;
        }
        write!(f, "@{}{}", self.region, if self.restarts { "!" } else { "" })
    }
}

impl FromStr for Step {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let restarts = text.ends_with('!');
        let text = text.trim_end_matches('!');
        let (text, region) = text.split_once('@').unwrap_or((text, SITES[0]));
        let (task, mishap) = text.split_once('+').unwrap_or((text, "none"));

        let task = choose("the task", task, Task::value_variants().iter().copied(), name_of)?;
        let mishaps = Mishap::all().filter(|mishap| task.allows(*mishap));
        Ok(Self {
            task,
            mishap: choose("this task's mishap", mishap, mishaps, Mishap::name)?,
            region: choose("the site", region, SITES, str::to_owned)?,
            restarts,
        })
    }
}

fn choose<T: Copy>(
    what: &str,
    text: &str,
    choices: impl IntoIterator<Item = T>,
    name: impl Fn(T) -> String,
) -> Result<T, String> {
    let choices = Vec::from_iter(choices);
    let found = choices.iter().copied().find(|choice| name(*choice) == text);
    found.ok_or_else(|| {
        let names = Vec::from_iter(choices.into_iter().map(&name));
        format!("{what} must be one of {}, not {text:?}", names.join(", "))
    })
}

/// The plan of one run.
#[derive(Debug)]
pub struct Plan {
    pub(super) seed: u64,
    /// The nodes' `CONCORD_FAULT_PLANTED`, with which a test shows that the oracle detects a fault.
    pub planted: Option<String>,
    /// Whether the files are kept even if the run passes.
    pub keep: bool,
    /// How long a site stops and starts in [`Task::Flap`].
    pub flap_for: Duration,
    /// The remaining steps, the next one last.
    steps: Vec<Step>,
    /// Until when further steps are generated.
    end: Option<Instant>,
    random: SmallRng,
}

impl Plan {
    /// The steps that CI runs.
    pub const SHORT: &str =
        "revoke-operator+leave-out,rotate-root-key+interrupt,block-access-key,restore+repeat!";

    /// Builds a plan of exactly these steps. The last one tests every claim.
    pub fn of_steps(seed: u64, mut steps: Vec<Step>) -> Self {
        steps.reverse();
        if let Some(last) = steps.first_mut() {
            last.restarts = true;
        }
        Self {
            seed,
            planted: None,
            keep: false,
            flap_for: Duration::from_secs(120),
            steps,
            end: None,
            random: SmallRng::seed_from_u64(seed),
        }
    }

    /// Builds a plan that goes through all tasks in random order, again and again, for at least this long.
    pub fn lasting(seed: u64, time: Duration) -> Self {
        Self {
            end: Some(Instant::now() + time),
            ..Self::of_steps(seed, Vec::new())
        }
    }

    pub(super) fn next_step(&mut self) -> Option<Step> {
        if self.steps.is_empty() && self.end.is_some() {
            self.steps = Vec::from_iter(Task::value_variants().iter().map(|task| self.random_step(*task)));
            self.steps.shuffle(&mut self.random);
        }
        let mut step = self.steps.pop()?;
        if self.end.take_if(|end| *end <= Instant::now()).is_some() {
            self.steps.clear();
            step.restarts = true;
        }
        Some(step)
    }

    fn random_step(&mut self, task: Task) -> Step {
        let mishap = loop {
            let mishap = if self.random.random_ratio(1, 3) {
                Mishap::Fault(FAULTS[self.random.random_range(0..FAULTS.len())])
            } else {
                Mishap::OWN[self.random.random_range(0..Mishap::OWN.len())]
            };
            if task.allows(mishap) {
                break mishap;
            }
        };
        let region = SITES[self.random.random_range(0..SITES.len())];
        Step {
            task,
            mishap,
            region,
            restarts: task.delay(region) == Delay::FileCheck || self.random.random_ratio(1, 5),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_round(seed: u64) -> Vec<Step> {
        let mut plan = Plan::lasting(seed, Duration::from_secs(3_600));
        let round = Task::value_variants().iter();
        round.map_while(|_| plan.next_step()).collect()
    }

    #[test]
    fn seed_determines_a_round_of_all_tasks() {
        assert_eq!(first_round(7), first_round(7));
        assert_ne!(first_round(7), first_round(8));
        for task in Task::value_variants() {
            assert!(first_round(7).iter().any(|step| step.task == *task));
        }
    }

    #[test]
    fn printed_steps_can_be_run_again() {
        for step in (0..20).flat_map(first_round) {
            assert_eq!(step.to_string().parse(), Ok(step));
        }
        let error = "restore+kill-all".parse::<Step>().unwrap_err();
        assert!(
            error.contains("none, interrupt, repeat, leave-out, not"),
            "{error}"
        );
    }

    #[test]
    fn last_step_tests_every_claim() {
        let mut plan = Plan::lasting(1, Duration::ZERO);
        assert!(plan.next_step().unwrap().restarts);
        assert_eq!(plan.next_step(), None);
    }
}
