//! Injects faults through the hooks of a server that was built with the `faults` feature.

use crate::cluster::Cluster;
use crate::names::NodeName;

pub const DAY_MS: i64 = 86_400_000;

/// Sets a node's clock offset. Builds with the `faults` feature read the file on every clock access.
pub fn move_clock(cluster: &Cluster, node: &NodeName, offset_ms: i64) -> anyhow::Result<()> {
    Ok(std::fs::write(
        cluster.node(node).data().join("fault-clock-offset-ms"),
        offset_ms.to_string(),
    )?)
}
