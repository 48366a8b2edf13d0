//! The failure test: puts two sites and a witness into combinations of conditions, and judges what the operator is told.
//!
//! An `episode` names a phase and the conditions. While those last, `claims` compares status with what the `callers` see.
//! The faults that can end then end, and the `operator` does only what `kmsctl status` and `kmsctl recover` print. A
//! `campaign` runs many episodes at once.

mod callers;
pub mod campaign;
mod claims;
pub mod episode;
mod known;
mod machines;
mod operator;
mod phases;

use super::installation::APPLY;
use super::journal::Journal;
use super::terminal::Terminal;
use crate::chaos::history::Finding;
use crate::chaos::report::Verdict;
use callers::Callers;
use episode::Episode;
use machines::Machines;
use operator::Operator;
use std::io::Write;
use std::sync::Arc;
use std::time::Instant;

/// The first words of the lines in which an episode reports a finding.
const BROKEN: &str = "BROKEN: ";
const KNOWN: &str = "KNOWN: ";

/// A running installation, with its operator and its callers.
struct Scene {
    episode: Episode,
    journal: Journal,
    operator: Operator,
    callers: Arc<Callers>,
    machines: Machines,
}

/// Creates an installation, plays an episode on it, and writes the findings to `out`.
///
/// It must run in a [namespace](kms_harness::namespace), because it drops packets and freezes disks.
///
/// # Errors
/// Fails if the installation cannot be created, or does not reach the episode's phase.
pub async fn run(episode: Episode, keeps_files: bool) -> anyhow::Result<Verdict> {
    let mut out = std::io::stdout();
    let Some(machines) = Machines::create(&episode).await? else {
        return Ok(Verdict::Invalid);
    };
    let journal = Journal::create(machines.folder(), std::io::stdout())?;
    journal.announce(&format!("{episode}, in {}", machines.folder().display()));

    let terminal = || Terminal::new(machines.folder(), machines.binaries(), &journal, 0);
    terminal().insist(APPLY).await?;
    let mut scene = Scene {
        callers: Box::pin(Callers::set_up(terminal(), machines.folder(), &episode)).await?,
        operator: Operator::new(terminal(), &journal),
        episode,
        journal,
        machines,
    };

    let mut has_failed = false;
    for finding in Box::pin(scene.play()).await? {
        let known = known::name_of(&scene.episode, &finding);
        has_failed |= known.is_none();
        match known {
            Some(name) => writeln!(out, "{KNOWN}{name}: {}", finding.what)?,
            None => writeln!(out, "{BROKEN}{}: {}", finding.guarantee, finding.what)?,
        }
    }

    if has_failed {
        return Ok(Verdict::Failed);
    }
    if !keeps_files {
        scene.machines.passed();
    }
    Ok(Verdict::Passed)
}

impl Scene {
    async fn play(&mut self) -> anyhow::Result<Vec<Finding>> {
        let mut load = Box::pin(self.reach_phase()).await?;

        self.journal.begin_step("the faults begin");
        let began = Instant::now();
        Box::pin(self.begin_faults()).await?;
        let mut findings = Vec::from_iter(Box::pin(self.check_outage()).await.err());
        if self.episode.recovers_early {
            findings.extend(Box::pin(self.operator.recover()).await.err());
        }

        findings.extend(self.check_full_disks().err());

        self.journal.begin_step("the faults end");
        self.machines.end_faults().await?;
        if let Err(finding) = Box::pin(self.operator.follow_advice(&self.machines)).await {
            findings.push(finding);
            return Ok(findings);
        }
        findings.extend(self.operator.check_approvals(&self.episode).err());
        findings.extend(self.operator.check_lost_revocations().err());

        self.journal.begin_step("status is OK");
        load.shutdown().await;
        findings.extend(Box::pin(self.callers.judge(&self.episode, began)).await);
        findings.extend(Box::pin(self.check_audit_records()).await.err());
        findings.extend(Box::pin(self.check_next_failover()).await.err());
        Ok(findings)
    }
}
