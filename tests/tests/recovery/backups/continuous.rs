//! Continuous backup: the archived log, restores that replay it, and key material that waits for it.

mod buckets;
mod cold_storage;
mod damage;
mod deleted_key;
mod disaster;
mod histories;
mod identity;
mod lost_keys;
mod outage;
mod outdated;
mod replay;
mod snapshots;

use super::LOST;
use kms_harness::calls::{any_kms, create_key, encrypt, reported};
use kms_harness::cluster::Cluster;
use kms_harness::continuous_backup::{configure, in_folder, wait_until_covered};
use kms_harness::faults::move_clock;
use kms_harness::hsm_region::refusal;
use kms_harness::ledger::decrypt;
use kms_harness::restore::{kmsd, plan_first};
use kms_harness::test_cluster::TestCluster;
use serde_json::Value;
use std::path::PathBuf;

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

/// A region that requires backups, and the ciphertexts that a restore of it must decrypt.
struct Scene {
    cluster: TestCluster,
    folder: PathBuf,
    sections: String,
    ciphertexts: Vec<Vec<u8>>,
}

impl Scene {
    /// Plans a region with a backup folder.
    async fn plan(test: &str, nodes: u64) -> anyhow::Result<Self> {
        let cluster = TestCluster::make(test, &[LOST], nodes, |_| ()).await?;
        let folder = cluster.folder().join("backups");
        Ok(Self {
            cluster,
            sections: in_folder(&folder)?,
            folder,
            ciphertexts: Vec::new(),
        })
    }

    /// Starts the region, and uses three keys.
    async fn start(mut self) -> anyhow::Result<Self> {
        start_requiring(&self.cluster, &self.sections).await?;
        for _ in 0..3 {
            self.use_new_key().await?;
        }
        Ok(self)
    }

    async fn use_new_key(&mut self) -> anyhow::Result<String> {
        let key = create_key(&mut any_kms(&self.cluster, LOST)?, false).await?;
        self.use_key(&key).await?;
        Ok(key)
    }

    async fn use_key(&mut self, key: &str) -> anyhow::Result<()> {
        wait_until_covered(&self.cluster, LOST).await?;
        self.ciphertexts
            .push(encrypt(&mut any_kms(&self.cluster, LOST)?, key, b"kept").await?);
        Ok(())
    }

    /// Creates a key, and checks that the region does not use it.
    async fn held_back_key(&self) -> anyhow::Result<String> {
        let mut kms = any_kms(&self.cluster, LOST)?;
        let key = create_key(&mut kms, false).await?;
        assert_eq!(
            refusal(encrypt(&mut kms, &key, b"kept").await),
            "KeyUnavailableException"
        );
        Ok(key)
    }

    /// Waits until `kmsctl status` reports a problem with this cause, severity and remedy.
    async fn expect(&self, code: &str, cause: &str, severity: &str, remedy: &str) -> anyhow::Result<()> {
        let report = reported(&self.cluster, code, cause).await?;
        let is_expected = |problem: &Value| {
            problem["Code"] == code && problem["Severity"] == severity && problem.to_string().contains(remedy)
        };
        assert!(
            report["Problems"].as_array().unwrap().iter().any(is_expected),
            "{report:#}"
        );
        Ok(())
    }

    /// Stops all nodes, makes a change, and starts them again.
    async fn restart_after(&self, change: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        self.cluster.stop_all()?;
        change()?;
        self.cluster.start_all()?;
        self.cluster.region_ready(LOST).await
    }

    /// Moves the only node's clock. A running node would keep the region's time for a moment.
    async fn move_clock(&self, offset_ms: i64) -> anyhow::Result<()> {
        self.restart_after(|| move_clock(&self.cluster, &self.cluster.nodes()[0], offset_ms))
            .await
    }

    /// Loses all disks, restores the region from the store without any further step, and ends the test.
    async fn restores(mut self) -> anyhow::Result<()> {
        lose_all_disks(&mut self.cluster, &self.sections)?;
        offline(&self.cluster, "restore", &["--from-newest"])?;
        self.check_restored().await
    }

    async fn check_restored(mut self) -> anyhow::Result<()> {
        start_restored(&self.cluster).await?;
        self.use_new_key().await?;
        for ciphertext in &self.ciphertexts {
            assert_eq!(
                decrypt(&mut any_kms(&self.cluster, LOST)?, ciphertext).await?,
                b"kept"
            );
        }
        self.cluster.passed();
        Ok(())
    }
}
