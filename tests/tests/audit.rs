//! The audit trail: every response has a record, and no record can be removed undetected.

mod completeness;
mod examples;
mod former_nodes;
mod key_history;
mod leaks;
mod lost_records;
mod rehearsals;
mod searching;
mod tampering;
mod unreadable;

use kms_harness::audit::export;
use kms_harness::cluster::Cluster;
use kms_harness::names::NodeName;
use kms_harness::test_cluster::TestCluster;
use kms_trail::Event;
use std::path::Path;
use std::time::Duration;

const REGION: &str = "us-east-1";
const SOON: Duration = Duration::from_secs(30);
const MANUAL: &str = include_str!("../../docs/operations/audit.md");

/// The label of these tests in the summary of a test run.
const SKIP_LABEL: &str = "audit trail";

/// Exports all trails, and verifies the file without the region.
fn export_and_verify(cluster: &Cluster, name: &str) -> anyhow::Result<Vec<Event<'static>>> {
    let events = export(cluster, name, &[])?;
    let out = cluster.folder().join(name).display().to_string();
    // Verify as an auditor would, without a configuration.
    let verified = |more: &[&str]| {
        let mut kmsctl = std::process::Command::new(&cluster.binaries().kmsctl);
        kmsctl
            .args(["--config", "/nowhere", "audit", "verify", &out])
            .args(more)
            .output()
            .map(|done| done.status.code())
    };
    assert_eq!(verified(&[])?, Some(2), "no signer is trusted");
    assert_eq!(verified(&["--signed-by", "00"])?, Some(8));
    Ok(events)
}

/// Returns the records that `kmsctl audit search` finds, newest first.
fn search(cluster: &Cluster, region: &str, options: &[&str]) -> anyhow::Result<Vec<serde_json::Value>> {
    let lines = cluster.kmsctl(&[&["--context", region, "audit", "search", "--lines"], options].concat())?;
    lines
        .lines()
        .map(|line| Ok(serde_json::from_str(line)?))
        .collect()
}

/// Returns the error of `kmsctl audit verify`, or an empty string if the trails are intact.
fn findings(cluster: &Cluster) -> anyhow::Result<String> {
    match cluster.kmsctl(&["--context", REGION, "audit", "verify"]) {
        Ok(_) => Ok(String::new()),
        Err(error) => Ok(format!("{error:#}")),
    }
}

/// Stops a node, calls `change` with its audit folder, and restarts it. Returns the [`findings`].
async fn restart_after(
    cluster: &TestCluster,
    node: &NodeName,
    change: impl FnOnce(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<String> {
    cluster.stop(node)?;
    change(&cluster.node(node).data().join("audit"))?;
    cluster.start(node)?;
    cluster.region_ready(REGION).await?;
    findings(cluster)
}
