//! A region whose nodes archive their log, for tests and benchmarks.

use crate::cluster::Cluster;
use crate::names::NodeName;
use crate::replacement::wait_for_leader;
use crate::s3::S3Server;
use crate::test_cluster::append_config;
use crate::wait::until;
use anyhow::{Context, ensure};
use kms_proto::admin::v1::ContinuousBackup;
use std::path::Path;
use std::time::Duration;

const COVERED_WITHIN: Duration = Duration::from_secs(120);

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
