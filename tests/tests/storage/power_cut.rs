//! Emulated power cuts under write load lose no acknowledged write, and every node restarts.
//!
//! The test pauses all nodes, copies the block device under each, and restarts the nodes on the copies. Data
//! that was only in the page cache is lost.

use anyhow::Context;
use kms_harness::block_device::{BlockDevice, available};
use kms_harness::calls::same_state_hash;
use kms_harness::ledger::{Writers, count, verify};
use kms_harness::summary::{figure, skipped};
use kms_harness::test_cluster::{TestCluster, rounds};
use nix::sys::signal::Signal;

const REGION: &str = "us-east-1";
const AFTER: &str = "after the power cut";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_cut_of_all_nodes_loses_no_acknowledged_write() -> anyhow::Result<()> {
    if !available() {
        skipped("power cuts", "they need root and loop devices");
        return Ok(());
    }
    let cluster = TestCluster::make("power-cut", &[REGION], 3, |_| ()).await?;
    cut_power(&cluster).await?;
    cluster.passed();
    Ok(())
}

/// Starts a cluster on dedicated block devices, and repeatedly cuts their power.
pub(crate) async fn cut_power(cluster: &TestCluster) -> anyhow::Result<()> {
    let nodes = cluster.nodes_of(REGION);
    let mut devices = Vec::new();
    for node in &nodes {
        let files = cluster.node(node);
        devices.push(BlockDevice::make(files.folder.join("disk.ext4"), files.data())?);
    }
    let outcome = cut_power_repeatedly(cluster, &mut devices).await;
    cluster.kill_all(&nodes)?;
    drop(devices);
    outcome
}

async fn cut_power_repeatedly(cluster: &TestCluster, devices: &mut [BlockDevice]) -> anyhow::Result<()> {
    let nodes = cluster.nodes_of(REGION);
    cluster.bring_up().await?;
    // Sync the setup, so that a cut can lose only the load's writes, which the ledger checks.
    for node in &nodes {
        nix::unistd::syncfs(std::fs::File::open(cluster.node(node).data())?)?;
    }
    for round in 0..rounds(2, 20) {
        let mut writers = Writers::start(cluster, REGION, 6).await?;
        writers.complete_rounds(100 + 7 * round as u64).await?;
        for node in &nodes {
            cluster.node(node).signal(Signal::SIGSTOP)?;
        }
        let copies: Vec<_> = devices
            .iter()
            .map(BlockDevice::freeze_copy)
            .collect::<anyhow::Result<_>>()?;
        // Paused nodes acknowledge nothing, so every write in the ledger predates the copies.
        cluster.kill_all(&nodes)?;
        let acknowledged = writers.stop().await?;
        for (device, copy) in devices.iter_mut().zip(&copies) {
            device.power_up(copy)?;
        }
        cluster.start_all().context(AFTER)?;
        cluster.region_ready(REGION).await.context(AFTER)?;
        for node in &nodes {
            verify(cluster, node, &acknowledged).await.context(AFTER)?;
        }
        same_state_hash(cluster, REGION).await?;
        let kept = count(&acknowledged);
        figure(
            "power cuts",
            &format!("cut {round}: {kept} acknowledged writes kept"),
        );
    }
    Ok(())
}
