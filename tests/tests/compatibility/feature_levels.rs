//! A region raises its feature level, on an operator's command or automatically, only when all of its nodes
//! support the new level.

use kms_harness::calls::{SETTLED, status};
use kms_harness::cluster::Cluster;
use kms_harness::faults;
use kms_harness::names::NodeName;
use kms_harness::summary::skipped;
use kms_harness::terminal::on_terminal;
use kms_harness::test_cluster::{TestCluster, append_config};
use kms_harness::wait::until;
use std::process::Command;

const REGION: &str = "us-east-1";

/// Restarts a node as if its binary supported `level`. Builds with the `faults` feature read the level from a
/// file.
async fn restart_with_level(cluster: &Cluster, node: &NodeName, level: u32) -> anyhow::Result<()> {
    cluster.stop(node)?;
    faults::set(cluster, node, faults::NEWEST_LEVEL, level)?;
    cluster.start(node)?;
    cluster.region_ready(REGION).await
}

fn raise(cluster: &Cluster, to: u32) -> anyhow::Result<String> {
    cluster.kmsctl(&["region", "raise-feature-level", "--yes", "--to", &to.to_string()])
}

/// Tries to raise the level until the refusal has this reason. On a busy machine, another node may fail to
/// report in time.
async fn wait_for_refusal(cluster: &Cluster, to: u32, reason: &str) -> anyhow::Result<()> {
    until(reason, SETTLED, || async {
        let refused = raise(cluster, to).unwrap_err().to_string();
        anyhow::ensure!(refused.contains(reason), "{refused}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn level_is_raised_on_a_terminal_only_after_confirmation() -> anyhow::Result<()> {
    if Command::new("script").arg("--version").output().is_err() {
        skipped("confirmation on a terminal", "it needs script(1)");
        return Ok(());
    }
    let cluster = TestCluster::start("level-prompt", &[REGION], 1).await?;
    let node = NodeName::new(REGION, 1);
    let known = status(&cluster, &node).await?.feature_level;
    restart_with_level(&cluster, &node, known + 1).await?;
    let in_script = cluster.kmsctl(&["region", "raise-feature-level"]).unwrap_err();
    assert!(in_script.to_string().contains("add --yes"), "{in_script}");

    for (flag, response, exit_code, level) in [
        ("", "no", 2, known),
        ("", "yes", 0, known + 1),
        ("-y", "no", 0, known + 1),
    ] {
        let command = format!("--timeout 30s region raise-feature-level {flag}");
        let (code, screen) = on_terminal(&cluster, REGION, &command, response)?;
        assert_eq!(code, Some(exit_code), "{screen}");
        assert_eq!(
            screen.contains("cannot return to an older release"),
            flag.is_empty(),
            "{screen}"
        );
        assert_eq!(status(&cluster, &node).await?.feature_level, level);
    }
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn new_feature_level_needs_every_node_and_excludes_old_binaries() -> anyhow::Result<()> {
    let cluster = TestCluster::start("feature_levels", &[REGION], 3).await?;
    let nodes = cluster.nodes_of(REGION);
    let known = status(&cluster, &nodes[0]).await?.feature_level;
    let (next, later) = (known + 1, known + 2);
    for node in &nodes[..2] {
        restart_with_level(&cluster, node, next).await?;
    }
    let too_old = format!("node 3 supports feature level {known} but not {next}");
    wait_for_refusal(&cluster, next, &too_old).await?;
    let error = cluster
        .kmsctl(&["region", "raise-feature-level", "-y"])
        .unwrap_err()
        .to_string();
    assert!(error.contains("upgrade every node first"), "{error}");
    cluster.stop(&nodes[2])?;
    wait_for_refusal(&cluster, next, "node 3 did not report").await?;
    cluster.start(&nodes[2])?;
    restart_with_level(&cluster, &nodes[2], next).await?;
    let raised = until("every node to report", SETTLED, || async {
        raise(&cluster, next)
    })
    .await?;
    assert!(raised.contains(&next.to_string()), "{raised}");

    // The following level is raised automatically once every node has run long enough.
    for node in &nodes {
        // The last section of the file is `[consensus]`.
        append_config(&cluster, node, "raise_feature_level_after_s = 1")?;
        restart_with_level(&cluster, node, later).await?;
    }
    until("the region to raise its feature level", SETTLED, || async {
        let status = status(&cluster, &nodes[0]).await?;
        anyhow::ensure!(status.feature_level == later, "it has {}", status.feature_level);
        Ok(())
    })
    .await?;

    cluster.stop(&nodes[0])?;
    std::fs::remove_file(faults::file(&cluster, &nodes[0], faults::NEWEST_LEVEL)?)?;
    cluster.start(&nodes[0])?;
    until("the old binary to log the error and exit", SETTLED, || async {
        let log = std::fs::read_to_string(cluster.node(&nodes[0]).log())?;
        let expected = format!("feature level {later}, but this binary supports only level {known}");
        anyhow::ensure!(log.contains(&expected), "{log}");
        anyhow::ensure!(cluster.node(&nodes[0]).running().is_none(), "it is still running");
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}
