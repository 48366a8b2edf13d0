//! `scripts/chaos`: injects faults into a three-region cluster under load and checks the product's
//! guarantees.

use anyhow::Context;
use clap::{ArgGroup, Parser};
use kms_harness::continuous_backup::use_region_store;
use kms_harness::health::enable_probes;
use kms_harness::process::wait_for_stop_signal;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::{block_device, namespace, packet_filter};
use kms_test_tools::chaos::plan::{FaultKind, PARTS, Plan};
use kms_test_tools::chaos::production;
use kms_test_tools::chaos::production::failures::episode::{Episode, Selection};
use kms_test_tools::chaos::production::failures::{self, campaign};
use kms_test_tools::chaos::report::Verdict;
use kms_test_tools::chaos::run::run;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Low enough that snapshots and log purges happen under load during a run.
const SNAPSHOT_EVERY_ENTRIES: u64 = 1_000;

/// Inject node, disk, clock and network faults into a cluster under load, and check that nothing acknowledged
/// is lost.
///
/// Exits with status 0 if every guarantee held, 1 if one was violated, and 3 if too few operations or faults
/// completed for a conclusive result.
#[derive(Parser)]
#[command(name = "chaos", version)]
#[command(group = ArgGroup::new("failure_test").conflicts_with_all(["long", "only", "other_program", "production"]))]
struct Arguments {
    /// Inject about 500 faults, which takes more than an hour instead of several minutes.
    #[arg(long)]
    long: bool,
    /// Inject only this quarter of the long run's faults, from 1 to 4.
    #[arg(long, requires = "long", value_parser = clap::value_parser!(u64).range(1..=PARTS))]
    part: Option<u64>,
    /// Seed for all random choices (default: random). It does not reproduce process scheduling or timing.
    #[arg(long)]
    seed: Option<u64>,
    /// Keep the cluster's files and logs even if the run passes.
    #[arg(long)]
    keep: bool,
    /// Inject only these kinds of fault.
    #[arg(long, value_delimiter = ',')]
    only: Vec<FaultKind>,
    /// Another kmsd binary, built with the `faults` feature, for rolling upgrades. By default the current
    /// binary simulates a newer version.
    #[arg(long)]
    other_program: Option<PathBuf>,
    /// Let an operator work on an installation from `kmsctl setup`, and test what `kmsctl status` claims. Needs root,
    /// and the tools of scripts/install-test-tools.
    #[arg(long, conflicts_with_all = ["long", "part", "only", "other_program"])]
    production: bool,
    /// Take random steps for this long, instead of four fixed ones.
    #[arg(long, requires = "production", value_parser = clap::value_parser!(u64).range(1..=60))]
    minutes: Option<u64>,
    /// Take these steps, each as a run prints it: `TASK[+MISHAP][@SITE][!]`. With `!`, all nodes restart afterwards.
    #[arg(
        long,
        requires = "production",
        conflicts_with = "minutes",
        value_delimiter = ','
    )]
    #[arg(default_value = production::plan::Plan::SHORT)]
    steps: Vec<production::plan::Step>,
    /// How long a site stops and starts in the task `flap` [default: 2]
    #[arg(long, requires = "production", value_parser = clap::value_parser!(u64).range(1..=60))]
    flap_minutes: Option<u64>,
    /// Run these episodes of the failure test, on two sites and a witness. Needs root and HAProxy.
    #[arg(long, group = "failure_test")]
    failures: Option<Selection>,
    /// Run these episodes, each as a run prints it: `PHASE[/MEMBER=CONDITION]...[/no-store][/approvals][/early]`.
    #[arg(long, group = "failure_test", value_delimiter = ',')]
    episodes: Vec<Episode>,
    /// How many episodes run at once.
    #[arg(long, requires = "failure_test", default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..))]
    jobs: u32,
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    if let Some(code) = namespace::rerun_program()? {
        return Ok(code);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(3)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        tokio::select! {
            verdict = chaos(&arguments) => verdict,
            signal = wait_for_stop_signal() => {
                signal?;
                anyhow::bail!("interrupted")
            }
        }
    })
}

async fn chaos(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout();
    let began = Instant::now();
    let seed = arguments.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
    if arguments.production {
        return Box::pin(run_production(arguments, seed)).await;
    }
    if arguments.failures.is_some() || !arguments.episodes.is_empty() {
        return Box::pin(run_failure_test(arguments, seed)).await;
    }
    let mut cluster = TestCluster::make("chaos", &THREE_REGIONS, 3, |plan| {
        plan.snapshot_every_entries = Some(SNAPSHOT_EVERY_ENTRIES);
    })
    .await?;
    let folder = cluster.folder().to_owned();
    writeln!(
        out,
        "seed {seed}; nine nodes in three regions, in {}",
        folder.display()
    )?;
    if namespace::is_inside() {
        packet_filter::install()?;
    }
    enable_probes(&cluster)?;
    kms_harness::failover::pair_as_stand_ins(&cluster)?;
    for node in cluster.nodes() {
        use_region_store(&cluster, &node)?;
        kms_harness::kmip::enable(&cluster, &node)?;
    }
    packet_filter::start_all_nodes(&cluster)?;
    cluster
        .bring_up()
        .await
        .with_context(|| format!("the cluster did not start; its logs are in {}", folder.display()))?;
    writeln!(out, "{:>6.1} s  the cluster is up", began.elapsed().as_secs_f64())?;
    let regions = cluster.regions().to_vec();
    cluster.kmsctl(&["--context", THREE_REGIONS[0], "council", "form"])?;
    for region in &regions {
        cluster.kmsctl(&["--context", region, "backup", "require", "on"])?;
    }
    let mut plan = if arguments.long {
        Plan::long(seed, &regions)
    } else {
        Plan::short(seed, &regions)
    };
    if let Some(part) = arguments.part {
        plan.keep_part(part);
    }
    plan.other_program.clone_from(&arguments.other_program);
    plan.steps
        .retain(|step| arguments.only.is_empty() || arguments.only.contains(&step.fault.kind));
    if !block_device::available() {
        skipped("chaos on full disks", "they need root and loop devices");
        plan.steps.retain(|step| step.fault.kind != FaultKind::FillDisk);
    }
    if !namespace::is_inside() {
        skipped(
            "chaos with dropped packets and frozen disks",
            namespace::REQUIREMENTS,
        );
        plan.steps.retain(|step| {
            !matches!(
                step.fault.kind,
                FaultKind::DropPackets
                    | FaultKind::DropLargePackets
                    | FaultKind::LimitFollower
                    | FaultKind::FreezeDisk
            )
        });
    }
    let report = run(&mut cluster, plan, began, &mut out)
        .await
        .with_context(|| format!("the run was aborted; its logs are in {}", folder.display()))?;
    write!(out, "{}", report.text()?)?;
    let verdict = report.verdict();
    if verdict == Verdict::Passed && !arguments.keep {
        cluster.passed();
    } else {
        writeln!(out, "logs: {}/<region>/node-<id>/kmsd.log", folder.display())?;
    }
    Ok(ExitCode::from(verdict.exit_code()))
}

async fn run_failure_test(arguments: &Arguments, seed: u64) -> anyhow::Result<ExitCode> {
    let (mut out, began) = (std::io::stdout(), Instant::now());
    let selected = arguments.failures.map(|selection| selection.episodes(seed));

    let verdict = match selected.as_ref().unwrap_or(&arguments.episodes).as_slice() {
        [episode] => Box::pin(failures::run(episode.clone(), arguments.keep)).await?,
        episodes => campaign::run(episodes, arguments.jobs, &mut out).await?,
    };
    write!(out, "{}", verdict.line(seed, began.elapsed()))?;
    Ok(ExitCode::from(verdict.exit_code()))
}

async fn run_production(arguments: &Arguments, seed: u64) -> anyhow::Result<ExitCode> {
    let mut plan = match arguments.minutes {
        Some(minutes) => production::plan::Plan::lasting(seed, Duration::from_secs(60 * minutes)),
        None => production::plan::Plan::of_steps(seed, arguments.steps.clone()),
    };
    plan.keep = arguments.keep;
    if let Some(minutes) = arguments.flap_minutes {
        plan.flap_for = Duration::from_secs(60 * minutes);
    }
    let Some(report) = production::run(plan, std::io::stdout()).await? else {
        return Ok(ExitCode::from(Verdict::Invalid.exit_code()));
    };
    write!(std::io::stdout(), "{}", report.text())?;
    Ok(ExitCode::from(report.verdict().exit_code()))
}
