//! Reads the audit trails of us-east-1.

use crate::cluster::Cluster;
use crate::names::NodeName;
use crate::wait::until;
use anyhow::Context;
use kms_trail::Event;
use std::fs;
use std::path::Path;
use std::time::Duration;

const REGION: &str = "us-east-1";
const SOON: Duration = Duration::from_secs(30);

/// Exports all trails of the region to the file `name`, and parses them. The export also verifies them.
pub fn export(cluster: &Cluster, name: &str, options: &[&str]) -> anyhow::Result<Vec<Event<'static>>> {
    let out = cluster.folder().join(name).display().to_string();
    cluster.kmsctl(&[&["--context", REGION, "audit", "export", "--out", &out], options].concat())?;
    let text = fs::read_to_string(out)?;
    text.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

pub fn only_segment(folder: &Path) -> anyhow::Result<std::path::PathBuf> {
    let files = folder.read_dir()?.map(|entry| Ok(entry?.path()));
    let files: Vec<_> = files.collect::<anyhow::Result<_>>()?;
    let segment = files
        .into_iter()
        .find(|path| path.extension().is_some_and(|kind| kind == "jsonl"));
    segment.context("there is no segment")
}

/// Waits until node 1 has recorded the signed position of node 2's trail.
pub async fn wait_until_node_2_is_witnessed(cluster: &Cluster) -> anyhow::Result<()> {
    let folder = cluster.node(&NodeName::new(REGION, 1)).data().join("audit");
    until("node 1 to witness the trail of node 2", SOON, || async {
        let records = fs::read_to_string(only_segment(&folder)?)?;
        anyhow::ensure!(
            records.contains("\"seen\":[{\"region\":\"us-east-1\",\"node\":2"),
            "not yet"
        );
        Ok(())
    })
    .await
}
