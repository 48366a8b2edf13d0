//! An operator who does only what `kmsctl status` and `kmsctl recover` print.

use super::super::journal::Journal;
use super::super::printed_status::{self, Report};
use super::super::terminal::{Terminal, request_codes};
use super::episode::Member;
use super::machines::Machines;
use crate::chaos::history::Finding;
use anyhow::bail;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const LEADS_BACK: &str = "the advice of status leads back to OK";
const NO_REFUSED_STEP: &str = "no node refuses a step of the plan";
const FEW_APPROVALS: &str = "a recovery needs one approval for each site";

const OK_WITHIN: Duration = Duration::from_secs(150);

/// How long the operator lets the same advice stand before following it.
const PATIENCE: Duration = Duration::from_secs(5);

/// The most times that a recovery is repeated with the options that it asks for.
const RUNS_MAX: usize = 12;

/// The exit statuses of `kmsctl recover` that leave the next move to status.
const STANDSTILL: i32 = 6;
const STILL_FAILING: i32 = 10;
const UNDECIDED: i32 = 5;

pub(super) struct Operator {
    terminal: Terminal,
    journal: Journal,
    /// The decisions and approvals that `kmsctl recover` has asked for.
    options: BTreeSet<String>,
    approvals: usize,
}

impl Operator {
    pub(super) fn new(terminal: Terminal, journal: &Journal) -> Self {
        Self {
            terminal,
            journal: journal.clone(),
            options: BTreeSet::new(),
            approvals: 0,
        }
    }

    /// Lets the next recovery ask for its own decisions and approvals.
    pub(super) fn forget_recovery(&mut self) {
        self.options.clear();
        self.approvals = 0;
    }

    pub(super) async fn status(&self) -> anyhow::Result<Report> {
        printed_status::query(&self.terminal).await
    }

    pub(super) async fn run(&self, line: &str) -> anyhow::Result<String> {
        self.terminal.run_as("alice", line).await
    }

    /// Returns once status has no problem and no plan.
    pub(super) async fn follow_advice(&mut self, machines: &Machines) -> Result<(), Finding> {
        let broken = |error| Finding::broken(LEADS_BACK, &error);
        let began = Instant::now();
        let (mut advice, mut since) = (Vec::new(), began);

        loop {
            let report = self.status().await.map_err(broken)?;
            if report.problems.is_empty() && report.plan.is_empty() {
                return Ok(());
            }
            if began.elapsed() > OK_WITHIN {
                return Err(Finding::new(LEADS_BACK, report.to_string()));
            }

            let steps = Vec::from_iter(
                report
                    .plan
                    .iter()
                    .map(|step| (step.region.clone(), step.action.clone())),
            );
            if steps != advice {
                self.journal.note(&format!("status: {report}"));
                (advice, since) = (steps, Instant::now());
            }

            // The operator starts the nodes first, as the runbook says.
            let has_started_nodes = self.work_on_machines(&report, machines).map_err(broken)?;
            if !has_started_nodes && since.elapsed() >= PATIENCE {
                Box::pin(self.run_commands(&report)).await?;
                since = Instant::now();
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Takes the steps that no command can take. Returns whether a node is starting.
    fn work_on_machines(&self, report: &Report, machines: &Machines) -> anyhow::Result<bool> {
        let mut has_started_nodes = false;
        for member in Member::ALL {
            let (node, region) = (machines.node(member), member.region());
            let is_told = |words: &str| report.plan.iter().any(|step| step.description.starts_with(words));

            // The plan that follows says to start it with an empty data folder if its own disks are gone.
            if is_told(&format!("Stop these old nodes of {region}")) {
                self.journal
                    .note(&format!("stopping {region}, whose disks are old"));
                node.lose_disk()?;
            } else if is_told(&format!("Start the nodes of {region}")) && !node.is_running() {
                self.journal.note(&format!("starting {region}"));
                node.start()?;
                has_started_nodes = true;
            }
        }
        Ok(has_started_nodes)
    }

    async fn run_commands(&mut self, report: &Report) -> Result<(), Finding> {
        let split_brains = report
            .problems
            .iter()
            .filter(|problem| problem.code == "split_brain");
        for command in split_brains.flat_map(|problem| &problem.commands) {
            // A refusal shows in the history, and as a problem that remains.
            drop(
                self.run_with_answers(&format!("{command} --yes"), &mut BTreeSet::new())
                    .await,
            );
        }

        if report.plan.iter().any(|step| step.action != "by_hand") {
            self.recover().await?;
        }
        Ok(())
    }

    /// Runs `kmsctl recover`, and repeats it with whatever it asks for.
    pub(super) async fn recover(&mut self) -> Result<(), Finding> {
        let mut options = std::mem::take(&mut self.options);
        let outcome = self.run_with_answers("kmsctl recover --yes", &mut options).await;
        self.options = options;
        outcome.map_err(|error| Finding::broken(NO_REFUSED_STEP, &error))
    }

    async fn run_with_answers(
        &mut self,
        command: &str,
        options: &mut BTreeSet<String>,
    ) -> anyhow::Result<()> {
        let mut second_operators_code: Option<String> = None;
        for _ in 0..RUNS_MAX {
            let mut line = command.to_owned();
            let person = if second_operators_code.is_some() {
                "bob"
            } else {
                "alice"
            };
            for option in options.iter() {
                line += &format!(" {option}");
            }
            if let Some(code) = second_operators_code.take() {
                line = format!("{} --break-glass {code}", line.replace(" --break-glass", ""));
            }

            let output = self.terminal.output(person, &line).await?;
            let (printed, errors) = (
                String::from_utf8(output.stdout)?,
                String::from_utf8(output.stderr)?,
            );
            self.journal.note(&format!(
                "{person}$ {line:.150}\n{printed}{errors}{}",
                output.status
            ));

            let codes = request_codes(&errors);
            if !codes.is_empty() {
                self.approvals += codes.len();
                let approver = if person == "bob" { "alice" } else { "bob" };
                options.insert(self.terminal.approve(approver, &codes).await?);
            } else if let Some(code) = word_after(&errors, "\n  --break-glass ") {
                second_operators_code = Some(code.to_owned());
            } else if let Some(flag) = word_after(&errors, "repeat the command with ") {
                options.insert(flag.to_owned());
            } else if errors.contains("add --keep-disputed current or --keep-disputed returned") {
                options.insert("--keep-disputed returned".to_owned());
            } else if matches!(
                output.status.code(),
                Some(0 | UNDECIDED | STANDSTILL | STILL_FAILING)
            ) {
                return Ok(());
            } else {
                bail!("`{command}` ends with {}: {errors}", output.status);
            }
        }
        bail!("`{command}` still asks for more after {RUNS_MAX} runs")
    }

    pub(super) fn check_approvals(&self) -> Result<(), Finding> {
        if self.approvals > Member::ALL.len() {
            return Err(Finding::new(
                FEW_APPROVALS,
                format!("it needed {}", self.approvals),
            ));
        }
        Ok(())
    }
}

fn word_after<'t>(text: &'t str, lead: &str) -> Option<&'t str> {
    text.split_once(lead)?.1.split_whitespace().next()
}
