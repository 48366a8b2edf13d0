//! A region whose nodes archive their log, for tests and benchmarks.

use crate::cluster::Cluster;
use crate::names::NodeName;
use crate::replacement::wait_for_leader;
use crate::restore::kmsd;
use crate::s3::S3Server;
use crate::test_cluster::append_config;
use crate::wait::until;
use anyhow::{Context, ensure};
use kms_proto::admin::v1::ContinuousBackup;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const COVERED_WITHIN: Duration = Duration::from_secs(120);

/// Damage can miss one rehearsal, and wait for a pause of equal length and for the next one. Rehearsals have a low
/// priority, so each can take minutes if the chain is long and the processors are busy.
const REPAIRED_WITHIN: Duration = Duration::from_secs(600);

/// Returns the configuration for backups under a prefix of the server's bucket.
pub fn in_bucket(server: &S3Server, prefix: &str) -> String {
    format!("{}\n[backup]\nurl = {:?}\n", server.section(), server.url(prefix))
}

/// Creates a folder, and returns the configuration for backups in it.
///
/// # Errors
/// Fails if the folder cannot be created.
pub fn in_folder(folder: &Path) -> anyhow::Result<String> {
    std::fs::create_dir_all(folder)?;
    Ok(format!("[backup]\nfolder = {folder:?}\ncreate_folder = false\n"))
}

/// Appends sections to the configurations of all nodes in the cluster's plan.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn configure(cluster: &Cluster, sections: &str) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        append_config(cluster, &node, sections)?;
    }
    Ok(())
}

/// Returns a node's last applied index, and its report on the archived log.
///
/// # Errors
/// Fails if the node does not respond with such a report.
pub async fn progress(cluster: &Cluster, node: &NodeName) -> anyhow::Result<(u64, ContinuousBackup)> {
    let status = cluster.status(node).await?;
    let report = status.health.and_then(|health| health.continuous_backup);
    Ok((
        status.state_hash_index,
        report.context("the node does not report on continuous backup")?,
    ))
}

/// Waits until the backup store has every change, and returns the covered index.
///
/// # Errors
/// Fails if that does not happen in time.
pub async fn wait_until_covered(cluster: &Cluster, region: &str) -> anyhow::Result<u64> {
    until(
        "the backup store to have every change",
        COVERED_WITHIN,
        || async {
            let (_, report) = progress(cluster, &wait_for_leader(cluster, region).await?).await?;
            ensure!(report.lag_ms == Some(0), "{report:?}");
            Ok(report.covered_index)
        },
    )
    .await
}

/// Waits until the leader has rehearsed a restore after `since`, and has found no damage.
pub async fn wait_until_proved(cluster: &Cluster, region: &str, since: Instant) -> anyhow::Result<()> {
    until("a restore to be proved", COVERED_WITHIN, || async {
        let leader = wait_for_leader(cluster, region).await?;
        let elapsed_s = since.elapsed().as_secs();
        let checks = cluster
            .status(&leader)
            .await?
            .health
            .and_then(|health| health.backup_checks)
            .unwrap_or_default();
        ensure!(
            checks.proof_age_s.is_some_and(|age_s| age_s < elapsed_s)
                && !checks.findings.contains_key("damaged"),
            "{checks:?}"
        );
        Ok(())
    })
    .await
}

/// Waits until `kmsd verify-backup` reaches the covered index.
pub async fn wait_until_restorable(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    let leader = wait_for_leader(cluster, region).await?;
    let covered = progress(cluster, &leader).await?.1.covered_index;
    let config = format!("--config={}", cluster.node(&leader).config().display());
    let began = Instant::now();
    until("the store to restore the region", REPAIRED_WITHIN, || async {
        // Each attempt replays the chain, so frequent ones would take the processors from a slow rehearsal.
        tokio::time::sleep(Duration::from_millis(500).max(began.elapsed() / 4)).await;
        let output = tokio::task::block_in_place(|| kmsd(cluster, &["verify-backup", &config, "--newest"]))?;
        let index = output
            .split("up to index ")
            .nth(1)
            .and_then(|rest| rest.split('.').next());
        ensure!(index.context("no index")?.parse::<u64>()? >= covered, "{output}");
        Ok(())
    })
    .await
}

/// Lists the backups or the segments in a folder and its subfolders, oldest first.
pub fn stored_files(folder: &Path, extension: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in folder.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(stored_files(&path, extension)?);
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Exchanges a folder with an initially empty one, as if its mount disappeared or returned.
pub fn toggle_mount(folder: &Path) -> anyhow::Result<()> {
    let hidden = folder.with_extension("hidden");
    std::fs::create_dir_all(&hidden)?;
    Ok(renameat2(
        AT_FDCWD,
        folder,
        AT_FDCWD,
        &hidden,
        RenameFlags::RENAME_EXCHANGE,
    )?)
}

/// Returns the folder that [`use_region_store`] configures.
pub fn region_store(cluster: &Cluster, region: &str) -> PathBuf {
    cluster.folder().join("backup-stores").join(region)
}

/// Gives a node its region's backup folder, with frequent rehearsals. Nodes that join later get it too.
pub fn use_region_store(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let section = in_folder(&region_store(cluster, &node.region))?;
    append_config(cluster, node, &format!("{section}rehearse_every_s = 10"))
}
