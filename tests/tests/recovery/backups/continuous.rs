//! Continuous backup: the archived log, restores that replay it, and key material that waits for it.

mod disaster;
mod outage;
mod replay;

use super::LOST;
use kms_harness::calls::reported;
use kms_harness::cluster::Cluster;
use kms_harness::continuous_backup::{configure, wait_until_covered};
use kms_harness::restore::{kmsd, plan_first};
use kms_harness::test_cluster::TestCluster;

const PAGE: &str = include_str!("../../../../docs/operations/backups.md");

/// Starts the region with these configuration sections, and requires backups as the manual says.
async fn start_requiring(cluster: &Cluster, sections: &str) -> anyhow::Result<()> {
    configure(cluster, sections)?;
    cluster.bring_up().await?;
    wait_until_covered(cluster, LOST).await?;
    super::run(cluster, PAGE, "## Never losing a key").await.map(drop)
}

/// Kills all nodes at once, deletes their disks, and plans the first node of the restored region.
fn lose_all_disks(cluster: &mut TestCluster, sections: &str) -> anyhow::Result<()> {
    cluster.kill_all(&cluster.nodes())?;
    for node in cluster.nodes() {
        std::fs::remove_dir_all(cluster.node(&node).data())?;
    }
    plan_first(cluster, LOST)?;
    configure(cluster, sections)
}

/// Runs an offline command of `kmsd` with the configuration of the first node.
fn offline(cluster: &Cluster, command: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let config = cluster.node(&cluster.nodes()[0]).config().display().to_string();
    kmsd(cluster, &[&[command, "--config", &config], arguments].concat())
}

async fn start_restored(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.start_all()?;
    cluster.region_ready(LOST).await?;
    cluster.kmsctl(&["region", "unfence", "--yes"]).map(drop)
}
