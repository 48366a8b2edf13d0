//! Controls the clock by which a node refills its rate limits. It needs a build with the `faults` feature.

use crate::cluster::Cluster;
use crate::names::NodeName;
use std::path::PathBuf;

/// Returns the file that holds the clock's reading in milliseconds. The clock stands still while it exists.
pub fn rate_clock_file(cluster: &Cluster, node: &NodeName) -> PathBuf {
    cluster.node(node).data().join("fault-rate-clock-ms")
}

/// Stops a node's rate clock, and sets it to `elapsed_ms` after the time at which it first stopped.
pub fn set_rate_clock(cluster: &Cluster, node: &NodeName, elapsed_ms: u64) -> anyhow::Result<()> {
    Ok(std::fs::write(
        rate_clock_file(cluster, node),
        elapsed_ms.to_string(),
    )?)
}
