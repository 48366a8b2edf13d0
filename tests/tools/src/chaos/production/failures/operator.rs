//! An operator who does only what `kmsctl status` and `kmsctl recover` print.

use super::super::journal::Journal;
use super::super::printed_status::{self, Report};
use super::super::terminal::{Terminal, request_codes};
use super::episode::{Condition, Episode, Member};
use super::machines::Machines;
use crate::chaos::history::Finding;
use anyhow::bail;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const LEADS_BACK: &str = "the advice of status leads back to OK";
const NO_REFUSED_STEP: &str = "no node refuses a step of the plan";
pub(super) const NO_ITEM_BY_HAND: &str = "recover can apply every lost revocation";
const FEW_APPROVALS: &str = "a recovery needs one approval for each site";

const OK_WITHIN: Duration = Duration::from_secs(150);

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How long the operator lets the same advice stand before following it.
const PATIENCE: Duration = Duration::from_secs(4);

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
    /// The message of a recovery that could not apply a lost revocation.
    items_by_hand: Option<String>,
}

impl Operator {
    pub(super) fn new(terminal: Terminal, journal: &Journal) -> Self {
        Self {
            terminal,
            journal: journal.clone(),
            options: BTreeSet::new(),
            approvals: 0,
            items_by_hand: None,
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
            sleep(POLL_INTERVAL).await;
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
            if printed.contains("The first operator can finish the recovery") {
                options.remove("--break-glass");
            } else if !codes.is_empty() {
                self.approvals += codes.len();
                let approver = if person == "bob" { "alice" } else { "bob" };
                options.insert(self.terminal.approve(approver, &codes).await?);
            } else if let Some(code) = word_after(&errors, "\n  --break-glass ") {
                second_operators_code = Some(code.to_owned());
            } else if let Some(flag) = word_after(&errors, "repeat the command with ") {
                options.insert(flag.to_owned());
            } else if errors.contains("add --keep-disputed current or --keep-disputed returned") {
                options.insert("--keep-disputed returned".to_owned());
            } else if errors.contains("and discard each item") {
                let site = word_after(&errors, " in ").unwrap_or_default();
                let discard = format!("kmsctl -c {site} disaster revocations discard --all --yes");
                self.terminal.run(&discard).await?;
                self.items_by_hand = Some(errors);
            } else if matches!(output.status.code(), Some(0 | STANDSTILL | STILL_FAILING))
                || (output.status.code() == Some(UNDECIDED) && !errors.contains("Exception"))
            {
                return Ok(());
            } else {
                bail!("`{command}` ends with {}: {errors}", output.status);
            }
        }
        bail!("`{command}` still asks for more after {RUNS_MAX} runs")
    }

    pub(super) fn check_lost_revocations(&self) -> Result<(), Finding> {
        let message = self.items_by_hand.as_deref();
        message.map_or(Ok(()), |message| {
            Err(Finding::new(NO_ITEM_BY_HAND, message.trim()))
        })
    }

    /// A witness needs an approval only if its data is replaced, and accepting a loss needs a further one at each site.
    pub(super) fn check_approvals(&self, episode: &Episode) -> Result<(), Finding> {
        let for_witness = usize::from(episode.condition(Member::W) != Some(Condition::Empty));
        let for_each_site = 1 + usize::from(self.options.contains("--accept-loss"));
        if self.approvals > Member::SITES.len() * for_each_site + for_witness {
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
