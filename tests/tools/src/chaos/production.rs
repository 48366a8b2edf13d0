//! Chaos on an installation from `kmsctl setup`, with `kmsctl status` as the oracle.
//!
//! In each step of the `plan`, the `operator` performs a task at a `terminal`, and meets a mishap. The operator then
//! follows the advice of `status` until it reports no problem, and `claims` tests what that promises.

mod application;
mod claims;
mod credentials;
pub mod failures;
mod flapping;
mod installation;
mod journal;
mod operator;
pub mod plan;
mod printed_status;
mod safe;
mod status;
mod store_copy;
mod terminal;

use crate::chaos::faults::FaultInjector;
use crate::chaos::history::{Finding, History};
use crate::chaos::plan::{self as faults, Fault, FaultKind, one_of};
use crate::chaos::report::Verdict;
use crate::chaos::roster::Publisher;
use anyhow::Context;
use claims::Counts;
use installation::{Installation, SITES};
use journal::Journal;
use kms_harness::cluster::Cluster;
use kms_harness::packet_filter::{drop_replication, heal, start_node};
use operator::Operator;
use plan::{Mishap, Plan, Step, Task};
use rand::RngExt;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};
use terminal::Abandoned;
use tokio::time::sleep;

/// How long an outage outlasts a task that has not needed its end.
const OUTAGE_AFTER_TASK: Duration = Duration::from_secs(4);

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    seed: u64,
    steps: usize,
    counts: Counts,
    took: Duration,
    /// The violations. A run ends with the first step that has one.
    pub findings: Vec<Finding>,
}

impl Report {
    /// Returns the verdict.
    pub fn verdict(&self) -> Verdict {
        match (self.findings.is_empty(), self.counts.is_conclusive()) {
            (false, _) => Verdict::Failed,
            (true, false) => Verdict::Invalid,
            (true, true) => Verdict::Passed,
        }
    }

    /// Formats the report as text.
    pub fn text(&self) -> String {
        let mut text = format!("\nchecked: {} steps, {}\n", self.steps, self.counts);
        for finding in &self.findings {
            text += &format!("BROKEN: {}: {}\n", finding.guarantee, finding.what);
        }
        text + &self.verdict().line(self.seed, self.took)
    }
}

/// Creates an installation, and executes a plan on it. Returns `None`, and reports a skip, if the machine lacks a tool.
///
/// It must run in a [namespace](kms_harness::namespace), because production nodes listen on every interface.
///
/// # Errors
/// Fails if the installation cannot be created. Later failures are listed in the report.
pub async fn run(mut plan: Plan, out: impl Write + Send + 'static) -> anyhow::Result<Option<Report>> {
    let began = Instant::now();
    let Some(installation) = Installation::create(plan.planted.as_deref()).await? else {
        return Ok(None);
    };
    let journal = Journal::create(installation.folder(), out)?;
    journal.announce(&format!(
        "seed {}; two sites and a witness, in {}",
        plan.seed,
        installation.folder().display()
    ));
    let history = Arc::new(History::default());
    let setting_up = Box::pin(Operator::set_up(installation, &journal, &history, plan.seed)).await;
    let (mut operator, load) = setting_up.inspect_err(|_| journal.repeat_details())?;
    operator.flap_for = plan.flap_for;

    let (mut steps, mut counts) = (0, Counts::default());
    while history.findings().is_empty()
        && let Some(step) = plan.next_step()
    {
        steps += 1;
        journal.begin_step(&format!("{steps:>2} {step}"));
        if let Err(finding) = Box::pin(run_step(&mut operator, &step, &mut counts)).await {
            history.finding(finding);
        }
    }
    drop(load);

    let report = Report {
        seed: plan.seed,
        steps,
        counts,
        took: began.elapsed(),
        findings: history.findings(),
    };
    match report.verdict() {
        Verdict::Passed if !plan.keep => operator.installation.passed(),
        Verdict::Passed => {}
        _ => journal.repeat_details(),
    }
    Ok(Some(report))
}

async fn run_step(operator: &mut Operator, step: &Step, counts: &mut Counts) -> Result<(), Finding> {
    let managed_before = operator.managed_failovers;
    let mut performed = Box::pin(perform(operator, step)).await;
    if matches!(step.task, Task::FailOver | Task::Restore) {
        counts.failovers += 1;
        counts.managed_failovers += operator.managed_failovers - managed_before;
    }

    // A node that was left out stays down until status reports it.
    if let Some(repair) = operator.terminal.end_mishap()
        && step.mishap != Mishap::LeaveOut
    {
        sleep(OUTAGE_AFTER_TASK).await;
        operator.journal.note("ending the outage");
        performed = performed.and(repair());
    }
    match performed {
        Err(error) if !error.is::<Abandoned>() => {
            Err(Finding::broken("the operator can complete each task", &error))
        }
        _ => Box::pin(claims::check(operator, step, counts)).await,
    }
}

/// Performs the step's task during its mishap.
async fn perform(operator: &mut Operator, step: &Step) -> anyhow::Result<()> {
    let prepared = Box::pin(operator.prepare(step)).await?;
    match step.mishap {
        Mishap::LeaveOut => {
            // A task that stops nodes itself leaves none to spare in its own site.
            let region = if step.task.stops_nodes() {
                installation::other_site(step.region)
            } else {
                one_of(&SITES, &mut operator.random).context("there is no site")?
            };
            let node = operator.some_node(region)?;
            operator.journal.note(&format!("{node} is down"));
            let cluster = operator.installation.cluster();
            cluster.kill(&node)?;
            operator
                .terminal
                .repair_if_needed(Box::new(move || start_node(&cluster, &node)));
        }
        Mishap::Partition => {
            drop_replication(&operator.installation.cluster(), &SITES)?;
            operator.terminal.repair_if_needed(Box::new(heal));
        }
        Mishap::FreezeStore => {
            let s3 = Arc::clone(&operator.installation.s3);
            s3.freeze()?;
            operator.terminal.repair_if_needed(Box::new(move || s3.thaw()));
        }
        Mishap::Fault(kind) => {
            let (sites, publisher) = operator.installation.sites();
            let fault = inject(sites, publisher, kind, step.region, operator.random.random());
            let journal = operator.journal.clone();
            let task = Box::pin(async {
                // The task should meet the fault, whose injection takes a moment.
                sleep(Duration::from_millis(operator.random.random_range(200..1_500))).await;
                operator.perform(step, prepared).await
            });
            let (injected, performed) = tokio::join!(Box::pin(fault), task);
            journal.note(&injected?);
            return performed;
        }
        mishap => operator.terminal.begin_mishap(mishap),
    }
    Box::pin(operator.perform(step, prepared)).await
}

/// Injects and repairs one fault, and describes it.
async fn inject(
    mut sites: Cluster,
    publisher: Publisher,
    kind: FaultKind,
    region: &str,
    seed: u64,
) -> anyhow::Result<String> {
    let step = faults::Step {
        quiet: Duration::ZERO,
        fault: Fault {
            kind,
            region: region.to_owned(),
        },
        held: Duration::from_millis(1_000 + seed % 2_000),
    };
    let mut injector = FaultInjector::new(&mut sites, publisher, seed).await?;
    let result = Box::pin(injector.inject(&step)).await?;
    match result.not_recovered {
        Some(problems) => anyhow::bail!("{}: {problems}", result.fault),
        None => Ok(format!("{}: {}", result.fault, result.detail)),
    }
}
