//! Unmodified gRPC clients: grpcio, grpc-js and grpcurl.

use anyhow::Context;
use kms_harness::calls::log_lines;
use kms_harness::cluster::Endpoint;
use kms_harness::guide::is_installed_or_skip;
use kms_harness::interop::{node_modules, python};
use kms_harness::names::NodeName;
use kms_harness::programs;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use std::path::Path;
use std::time::Duration;
use tokio::process::Command;

const REGION: &str = "us-east-1";
const TOPIC: &str = "gRPC clients";
const DONE_WITHIN: Duration = Duration::from_secs(180);
const MANUAL: &str = include_str!("../../../docs/reference/grpc.md");

/// Runs a client in `tests/interop` against a new node, which the client may pause and stop. Returns its output.
async fn run_against_a_node(name: &str, command: &mut Command) -> anyhow::Result<String> {
    let cluster = TestCluster::start(name, &[REGION], 1).await?;
    let node = NodeName::new(REGION, 1);
    let pid = cluster.node(&node).running().context("the node does not run")?;
    let files = cluster.caller_files();
    command
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("interop"))
        .env("no_proxy", "localhost,127.0.0.1")
        .env(
            "ADDRESS",
            format!("localhost:{}", cluster.port(&node, Endpoint::Client)),
        )
        .env("CA", cluster.client_ca())
        .env("CERTIFICATE", &files.certificate)
        .env("KEY", &files.key)
        .env("KMSD_PID", pid.to_string());
    let done = programs::run(name, command, DONE_WITHIN).await?;
    cluster.stop(&node)?;
    let delays = log_lines(&cluster, &node, "limits.drain_ms_max")?;
    assert!(delays.is_empty(), "{delays:?}");
    cluster.passed();
    Ok(done.output + &done.errors)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpcio_works_through_errors_a_pause_and_a_shutdown() -> anyhow::Result<()> {
    let Some(python) = python() else {
        skipped(TOPIC, "CONCORD_PYTHON is not set");
        return Ok(());
    };
    run_against_a_node(
        "grpcio",
        programs::command(python).args(["-B", "grpcio_calls.py"]),
    )
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpc_js_works_through_errors_and_a_pause() -> anyhow::Result<()> {
    if node_modules().is_none() {
        skipped(TOPIC, "CONCORD_NODE_MODULES is not set");
        return Ok(());
    }
    run_against_a_node(
        "grpc-js",
        programs::command("node").arg("javascript/grpc_calls.mjs"),
    )
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpcurl_commands_of_the_manual_work_without_proto_files() -> anyhow::Result<()> {
    if !is_installed_or_skip(TOPIC, &["grpcurl"]) {
        return Ok(());
    }
    let (_, rest) = MANUAL.split_once("```sh\n").context("the page has no commands")?;
    let (commands, _) = rest.split_once("```").context("the commands do not end")?;
    // The last command shows an error.
    let script = format!("PATH=$CONCORD_PROGRAMS\n{commands}true");
    let output = run_against_a_node("grpcurl", programs::command("sh").args(["-c", &script])).await?;
    for expected in [
        "concord.kms.v1.Kms.Encrypt",
        r#""status": "SERVING""#,
        r#""reason": "NotFoundException""#,
    ] {
        assert!(output.contains(expected), "no {expected} in {output}");
    }
    Ok(())
}
