//! Checks that the nodes of a region hold the same state.

use crate::cluster::Cluster;
use crate::wait::until;
use anyhow::Context;
use std::time::Duration;

impl Cluster {
    /// Returns the log index and state hash that all running nodes of a region report.
    ///
    /// # Errors
    /// If a node does not respond, or the nodes differ.
    pub async fn state_hash(&self, region: &str) -> anyhow::Result<(u64, String)> {
        let mut hashes: Vec<(u64, String)> = Vec::new();
        for node in self.nodes_of(region) {
            if self.node(&node).running().is_some() {
                let status = self.status(&node).await?;
                hashes.push((status.state_hash_index, status.state_hash));
            }
        }
        let first = hashes.first().cloned().context("no node is running")?;
        anyhow::ensure!(
            hashes.iter().all(|other| *other == first),
            "the state hashes differ: {hashes:?}"
        );
        Ok(first)
    }

    /// Waits until all running nodes of a region report the same state hash at the same index, and returns
    /// both.
    ///
    /// # Errors
    /// If they still differ after `within`.
    pub async fn same_state_hash(&self, region: &str, within: Duration) -> anyhow::Result<(u64, String)> {
        until(&format!("equal state hashes in {region}"), within, || {
            self.state_hash(region)
        })
        .await
    }
}
