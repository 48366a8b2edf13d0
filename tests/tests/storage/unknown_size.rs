//! A node on ramfs, which reports a size of 0 and lacks direct IO, as many FUSE file systems do.

use anyhow::Context;
use kms_harness::audit::export;
use kms_harness::block_device::available;
use kms_harness::calls::{SETTLED, create_key, log_lines, status};
use kms_harness::cluster::Cluster;
use kms_harness::names::NodeName;
use kms_harness::summary::skipped;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use std::process::Command;

const REGION: &str = "us-east-1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_system_without_a_size_keeps_records_and_snapshots() -> anyhow::Result<()> {
    if !available() {
        skipped("full disks", "they need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("unknown-size", &[REGION], 1, |_| ()).await?;
    let node = NodeName::new(REGION, 1);
    let data = cluster.node(&node).data();
    std::fs::create_dir_all(&data)?;
    let mounted = Command::new("mount")
        .args(["-t", "ramfs", "-o", "mode=700", "ramfs"])
        .arg(&data)
        .status()?;
    anyhow::ensure!(mounted.success(), "cannot mount ramfs");
    let outcome = use_node(&cluster, &node).await;
    let killed = cluster.kill_all(&[node]);
    Command::new("umount").arg("--lazy").arg(&data).status()?;
    outcome.and(killed)?;
    cluster.passed();
    Ok(())
}

async fn use_node(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    cluster.bring_up().await?;
    for _ in 0..20 {
        create_key(&mut cluster.kms(node)?, false).await?;
    }
    let events = export(cluster, "kept.jsonl", &[])?;
    let kept = events
        .iter()
        .filter(|event| event.event_name == "CreateKey")
        .count();
    anyhow::ensure!(kept == 40, "{kept} of 40 intents and outcomes are left");
    cluster.kmsctl(&["region", "snapshot"])?;
    let health = status(cluster, node)
        .await?
        .health
        .context("the status has no health")?;
    anyhow::ensure!(
        health.disk_free_bytes.or(health.audit_free_bytes).is_none(),
        "{health:?}"
    );
    for warning in ["reports no size", "cannot create the audit trail's journal"] {
        until("the node to log a warning", SETTLED, || async {
            anyhow::ensure!(log_lines(cluster, node, warning)?.len() == 1, "{warning}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
