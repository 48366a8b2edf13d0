//! Configures backups, and restores a region from one.

use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use anyhow::Context;
use std::path::PathBuf;
use std::process::Command;

/// Writes the files for the first node of a restored region, and drops the old nodes from the cluster's plan.
pub fn plan_first(cluster: &mut Cluster, region: &str) -> anyhow::Result<NodeName> {
    let old = cluster.nodes_of(region);
    let first = cluster.plan_node(region)?;
    crate::operators::follow_approvals(cluster, &first)?;
    // Advertise only the new node to the peers.
    let config = cluster.node(&first).config();
    let text = std::fs::read_to_string(&config)?;
    let own = format!(
        "\"https://127.0.0.1:{}\"",
        cluster.port(&first, Endpoint::Replication)
    );
    let is_list = |line: &&str| line.starts_with("region_endpoints");
    let line = text
        .lines()
        .find(is_list)
        .context("the configuration has no region_endpoints")?;
    std::fs::write(
        &config,
        text.replace(line, &format!("region_endpoints = [{own}]")),
    )?;
    for node in &old {
        cluster.forget_node(node)?;
    }
    Ok(first)
}

/// Runs `kmsd restore` on `first`, checks that a second restore is rejected, and starts the node.
pub async fn restore_on<const WORDS: usize>(
    cluster: &Cluster,
    region: &str,
    first: &NodeName,
    source: [&str; WORDS],
) -> anyhow::Result<()> {
    let config = cluster.node(first).config().display().to_string();
    let address = raft_address(cluster, first);
    let command = [
        &["restore", "--config", &config, "--raft-address", &address],
        &source[..],
    ]
    .concat();
    let output = kmsd_with(cluster, cluster.environment(first), &command)?;
    assert!(output.contains("It is fenced"), "{output}");
    let again = kmsd(cluster, &command).unwrap_err();
    assert!(again.to_string().contains("is not empty"), "{again}");
    cluster.start(first)?;
    cluster.region_ready(region).await
}

pub fn raft_address(cluster: &Cluster, node: &NodeName) -> String {
    format!("127.0.0.1:{}", cluster.port(node, Endpoint::Raft))
}

pub fn kmsd(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    kmsd_with(cluster, &[], arguments)
}

pub fn kmsd_with(
    cluster: &Cluster,
    environment: &[(String, String)],
    arguments: &[&str],
) -> anyhow::Result<String> {
    eprintln!("$ kmsd {}", arguments.join(" "));
    let mut command = Command::new(&cluster.binaries().kmsd);
    let output = command
        .envs(environment.iter().cloned())
        .args(arguments)
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{errors}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Adds a `[backup]` section with `settings` to the node's configuration, and restarts the node. Returns the
/// backup folder.
pub fn keep_backups(cluster: &Cluster, node: &NodeName, settings: &str) -> anyhow::Result<PathBuf> {
    let (config, folder) = (cluster.node(node).config(), cluster.folder().join("backups"));
    let text = std::fs::read_to_string(&config)?;
    std::fs::write(
        &config,
        format!("{text}\n[backup]\nfolder = {folder:?}\n{settings}\n"),
    )?;
    cluster.stop(node)?;
    cluster.start(node)?;
    Ok(folder)
}
