//! The rules that detect problems. Each rule reports a cause and stays silent about what follows from it: a
//! region that is down has one problem, not one for each peer that cannot replicate to it.

mod approvals;
mod automation;
mod availability;
mod backup_checks;
mod backups;
mod balancers;
mod certificates;
mod differences;
mod files;
mod identities;
mod key_stores;
mod keys;
mod kmip;
mod migration;
mod nodes;
mod object_stores;
mod recovery;
mod replication;
mod revocations;
mod rotation;
mod seals;
mod stand_in;
mod upgrades;

pub(crate) use backup_checks::proof_age_s;
pub(crate) use backups::{backup_state, continuous_backup};
pub use certificates::CERTIFICATE_WARNING_S;
pub(crate) use certificates::first_certificate_expiry;
pub(crate) use nodes::{builds, silent_members, worst_clock_offset_ms};
pub(crate) use recovery::is_in_split_brain;
pub(crate) use replication::has_wrong_clock;
pub(crate) use seals::{is_sealed, unsealed};

use crate::topology::{Region, Topology};
use crate::{Problem, ProblemKind, Severity};

pub(crate) fn find_problems(topology: &Topology<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for region in &topology.regions {
        problems.extend(upgrades::check(topology, region));
        if topology.is_below_floor(region) {
            problems.extend(check_below_floor(topology, region));
            continue;
        }

        problems.extend(availability::check(topology, region));
        problems.extend(nodes::check(topology, region));
        problems.extend(files::check(region));
        problems.extend(certificates::check(topology, region));
        problems.extend(backups::check(topology, region));
        problems.extend(object_stores::check(region));
        problems.extend(seals::check(topology, region));
        problems.extend(approvals::check(topology, region));
        problems.extend(differences::check(topology, region));
        problems.extend(revocations::check(topology, region));
        problems.extend(rotation::check(topology, region));
        problems.extend(key_stores::check(topology, region));
        problems.extend(keys::check(topology, region));
        problems.extend(kmip::check(topology, region));
        problems.extend(migration::check(topology, region));
        problems.extend(identities::check(region));
        problems.extend(recovery::check(topology, region));
        problems.extend(automation::check(topology, region));
        problems.extend(stand_in::check(topology, region));
        problems.extend(balancers::check(region));
        problems.extend(replication::check(topology, region));
    }
    problems
}

/// Finds what may obstruct the upgrade of a region below the floor, and a split brain that its peers report. Its
/// quorum and its links say nothing, because its nodes and its peers refuse to work with each other.
fn check_below_floor(topology: &Topology<'_>, region: &Region<'_>) -> Vec<Problem> {
    let mut problems = availability::access_denied(topology, region);
    problems.extend(recovery::split_brain(topology, region));

    let supported = region.with_supported_nodes();
    problems.extend(nodes::check_disks(topology, &supported));
    problems.extend(files::check(&supported));
    problems.extend(certificates::check(topology, &supported));
    problems.extend(seals::check(topology, &supported));
    problems
}

/// The builder methods that the rules use.
impl Problem {
    fn warning(kind: ProblemKind, region: &Region<'_>, summary: String) -> Self {
        Self {
            code: kind,
            severity: Severity::Warning,
            cluster: region.cluster.clone(),
            region: region.name.clone(),
            summary,
            effect: String::new(),
            advice: String::new(),
            commands_intro: String::new(),
            commands: Vec::new(),
            runbook: kind.runbook(),
            metric: kind.metric(),
            alert: kind.alert(),
        }
    }

    fn failing(kind: ProblemKind, region: &Region<'_>, summary: String) -> Self {
        Self::warning(kind, region, summary).failing_if(true)
    }

    fn failing_if(mut self, is_failing: bool) -> Self {
        if is_failing {
            self.severity = Severity::Failing;
        }
        self
    }

    fn effect(mut self, effect: impl Into<String>) -> Self {
        self.effect = effect.into();
        self
    }

    fn advice(mut self, advice: impl Into<String>) -> Self {
        self.advice = advice.into();
        self
    }

    fn runbook(mut self, page: &'static str) -> Self {
        self.runbook = page;
        self
    }

    /// Sets the commands that achieve `purpose`. If one of them has no context to run in, it sets none,
    /// because the remaining ones would be an incomplete procedure.
    fn run(mut self, purpose: &str, commands: impl IntoIterator<Item = Option<String>>) -> Self {
        match commands.into_iter().collect::<Option<Vec<String>>>() {
            Some(commands) => {
                self.commands_intro = format!("To {purpose}, run:");
                self.commands = commands;
            }
            None => {
                let advice =
                    format!("To {purpose}, you need an operator's context for each region involved.");
                self.advice = format!("{} {advice}", self.advice).trim_start().to_owned();
            }
        }
        self
    }

    /// Refers to the plan, which `kmsctl recover` carries out when it runs in `region`.
    fn recover(self, purpose: &str, topology: &Topology<'_>, region: &Region<'_>) -> Self {
        self.run(purpose, [topology.command(region, &["recover"])])
    }

    fn show_nodes(self, topology: &Topology<'_>, region: &Region<'_>) -> Self {
        self.run("see each node", [topology.command(region, &["region", "status"])])
    }
}
