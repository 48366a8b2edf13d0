//! A node's log and process metrics. Logging never blocks requests, and does not repeat itself.

mod memory;

use anyhow::Context;
use kms_harness::calls::{SETTLED, create_key, encrypt, log_lines, start_with_stable_leader};
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::metrics::{gauge, metrics, value};
use kms_harness::names::NodeName;
use kms_harness::replacement::wait_for_leader;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until_true;
use std::io::{PipeReader, Write, pipe};
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

const REGION: &str = "us-east-1";

/// Prepares, but does not start, a single-node cluster with this log filter.
async fn one_node(test: &str, filter: &str) -> anyhow::Result<(TestCluster, NodeName)> {
    let cluster = TestCluster::make(test, &[REGION], 1, |plan| plan.log_filter = filter.to_owned()).await?;
    Ok((cluster, NodeName::new(REGION, 1)))
}

/// Starts a node whose standard output and standard error go into one pipe.
fn start_into_pipe(cluster: &Cluster, node: &NodeName) -> anyhow::Result<PipeReader> {
    let (output, into) = pipe()?;
    let mut command = Command::new(&cluster.binaries().kmsd);
    command.stdout(into.try_clone()?).stderr(into);
    cluster.node(node).start_by(command)?;
    Ok(output)
}

/// Calls Encrypt until the node has dropped `lines` log lines. Nobody reads the log meanwhile, so a call that
/// waited for the reader would time out.
async fn call_until_lines_are_lost(cluster: &Cluster, node: &NodeName, lines: f64) -> anyhow::Result<()> {
    let mut kms = cluster.kms(node)?;
    let key = create_key(&mut kms, false).await?;
    let deadline = Instant::now() + SETTLED;
    loop {
        for _ in 0..20 {
            encrypt(&mut kms, &key, b"nobody reads of this").await?;
        }
        if gauge(cluster, node, "kms_log_lines_lost_total")? >= lines {
            return Ok(());
        }
        anyhow::ensure!(Instant::now() < deadline, "no log lines were dropped");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_log_blocks_no_call_and_reports_dropped_lines() -> anyhow::Result<()> {
    let (cluster, node) = one_node("log-stalled", "trace").await?;
    let output = start_into_pipe(&cluster, &node)?;
    cluster.bring_up().await?;
    call_until_lines_are_lost(&cluster, &node, 1_000.0).await?;
    // Resume reading the log until the node exits.
    let reader = std::thread::spawn(move || std::io::read_to_string(output));
    cluster.stop(&node)?;
    let log = reader.join().ok().context("the reader panicked")??;
    let gap = log.lines().find(|line| line.contains("log lines were dropped"));
    let lost = gap.and_then(|line| line.split_once("lost=")?.1.parse::<u64>().ok());
    assert!(lost.is_some_and(|lost| lost >= 1_000), "{gap:?}");
    let end = &log[log.floor_char_boundary(log.len().saturating_sub(2_000))..];
    assert!(log.contains("the node has shut down"), "the log ends with {end}");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_log_pipe_blocks_no_call() -> anyhow::Result<()> {
    let (cluster, node) = one_node("log-dead", "debug").await?;
    let output = start_into_pipe(&cluster, &node)?;
    cluster.bring_up().await?;
    drop(output);
    call_until_lines_are_lost(&cluster, &node, 100.0).await?;
    cluster.stop(&node)?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_node_exits_even_when_its_log_pipe_is_full() -> anyhow::Result<()> {
    let (cluster, node) = one_node("log-full", "info").await?;
    let _taken = TcpListener::bind(("127.0.0.1", cluster.port(&node, Endpoint::Client)))?;
    let (_output, mut into) = pipe()?;
    // Fill the pipe's buffer.
    into.write_all(&[b'\n'; 64 << 10])?;
    let mut command = Command::new(&cluster.binaries().kmsd);
    command.stdout(into.try_clone()?).stderr(into);
    cluster.node(&node).start_by(command)?;
    cluster.node(&node).wait_gone(SETTLED)?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn first_start_is_quiet_and_member_outage_is_logged_once() -> anyhow::Result<()> {
    let cluster = start_with_stable_leader("log-member", REGION).await?;
    let leader = wait_for_leader(&cluster, REGION).await?;
    let nodes = cluster.nodes_of(REGION);
    for node in &nodes {
        // The only acceptable warnings are those that the harness and the machine cause.
        let known = [
            "this build can move its clock",
            "in plain HTTP",
            "(development mode)",
            "raise LimitNOFILE",
            "raise net.core.somaxconn",
        ];
        let mut warnings = log_lines(&cluster, node, " WARN ")?;
        warnings.retain(|line| !known.iter().any(|text| line.contains(text)));
        assert_eq!(warnings, [""; 0], "at the first start of {node}");
    }
    let victim = nodes.iter().find(|node| **node != leader).context("a follower")?;
    let silent = format!("a member is not responding peer={}", victim.id);
    let logged = |what: &str| log_lines(&cluster, &leader, &format!("{what}{silent}"));
    cluster.kill(victim)?;
    until_true("the leader to log the outage", SETTLED, || async {
        logged("").is_ok_and(|lines| !lines.is_empty())
    })
    .await?;
    // Recovery is logged only after repeated failures. The leader retries several times during this pause.
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.start(victim)?;
    until_true("the leader to log the recovery", SETTLED, || async {
        logged("no longer: ").is_ok_and(|lines| !lines.is_empty())
    })
    .await?;
    assert_eq!(logged("")?.len(), 2, "{:#?}", logged("")?);
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_have_help_texts_and_cover_the_process() -> anyhow::Result<()> {
    let (cluster, node) = one_node("metrics", "info").await?;
    cluster.bring_up().await?;
    let metrics = metrics(&cluster, &node)?;
    let types = metrics
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let silent: Vec<_> = types
        .filter(|(name, _)| !metrics.contains(&format!("# HELP {name} ")))
        .collect();
    assert!(silent.is_empty(), "without a help text: {silent:?}");
    // The test of `kmsctl status` compares this commit with the output of `--version`.
    let commit = cluster.status(&cluster.nodes()[0]).await?.software_commit;
    let version = env!("CARGO_PKG_VERSION");
    assert!(metrics.contains(&format!(
        "kms_build_info{{version=\"{version}\",commit=\"{commit}\"}} 1\n"
    )));
    assert_eq!(value(&metrics, "kms_log_lines_lost_total")?, 0.0);
    assert!(value(&metrics, "process_resident_memory_bytes")? > 10e6);
    assert!(value(&metrics, "process_open_fds")? < value(&metrics, "process_max_fds")?);
    value(&metrics, "process_cpu_seconds_total")?;
    cluster.passed();
    Ok(())
}
