//! `scripts/soak`: applies bursts of load for a long time and checks that memory and disk use stay bounded.

use anyhow::Context;
use clap::Parser;
use kms_harness::process::wait_for_stop_signal;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_test_tools::soak::{
    DISK_BYTES_MAX, MEMORY_GROWTH_PERCENT_MAX, Plan, REGIONS, SNAPSHOT_EVERY_ENTRIES, TRAIL_MIB_MAX, run,
};
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

/// The number of nodes per region. With three, one slow node does not delay requests.
const NODES: u64 = 3;

/// Apply bursts of load to a two-region cluster, and check that it releases memory and disk space after each.
///
/// Exits with status 0 if memory and disk use stayed within their limits, and 1 otherwise.
#[derive(Parser)]
#[command(name = "soak", version)]
struct Arguments {
    /// Duration in minutes, without the warm-up (default: less than one minute).
    #[arg(long)]
    minutes: Option<u64>,
    /// Keep the cluster's files and logs even if the run passes.
    #[arg(long)]
    keep: bool,
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        tokio::select! {
            verdict = soak(&arguments) => verdict,
            signal = wait_for_stop_signal() => {
                signal?;
                anyhow::bail!("interrupted")
            }
        }
    })
}

async fn soak(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout();
    let minutes = arguments.minutes.map(|minutes| Duration::from_secs(60 * minutes));
    let plan = minutes.map_or_else(Plan::short, Plan::long);
    let cluster = TestCluster::make("soak", &REGIONS, NODES, |plan| {
        plan.snapshot_every_entries = Some(SNAPSHOT_EVERY_ENTRIES);
    })
    .await?;
    for node in cluster.nodes() {
        append_config(
            &cluster,
            &node,
            &format!("[audit]\nsize_max_mib = {TRAIL_MIB_MAX}"),
        )?;
    }
    let folder = cluster.folder().to_owned();
    let logs = || format!("the soak test was aborted; its logs are in {}", folder.display());
    cluster.bring_up().await.with_context(logs)?;
    writeln!(
        out,
        "limits per node: memory {MEMORY_GROWTH_PERCENT_MAX} % above the baseline after a burst, disk {} MiB",
        DISK_BYTES_MAX >> 20
    )?;
    let findings = run(&cluster, plan, &mut out).await.with_context(logs)?;
    for finding in &findings {
        writeln!(out, "LIMIT EXCEEDED: {finding}")?;
    }
    if findings.is_empty() {
        writeln!(out, "PASSED")?;
        if !arguments.keep {
            cluster.passed();
        }
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(out, "FAILED")?;
    Ok(ExitCode::FAILURE)
}
