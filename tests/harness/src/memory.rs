//! Measures the memory of processes.

use crate::cluster::Cluster;
use crate::names::NodeName;
use anyhow::Context;

/// Memory of a process, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Memory {
    /// Resident (VmRSS).
    pub resident_bytes: u64,
    /// Address space whose pages are locked on first use (VmLck). 0 if `mlockall` was not permitted.
    pub locked_bytes: u64,
    /// The most that was resident since the process started (VmHWM).
    pub peak_bytes: u64,
}

/// Reads the memory use of a running node.
///
/// # Errors
/// Fails if the node is not running or `/proc` cannot be read.
pub fn memory(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Memory> {
    memory_of(pid(cluster, node)?)
}

pub fn memory_of(pid: u32) -> anyhow::Result<Memory> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let value = |name: &str| -> anyhow::Result<u64> {
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .with_context(|| format!("/proc/{pid}/status has no {name}"))?;
        let kib: u64 = line.trim().trim_end_matches(" kB").parse()?;
        Ok(kib * 1_024)
    };
    Ok(Memory {
        resident_bytes: value("VmRSS:")?,
        locked_bytes: value("VmLck:")?,
        peak_bytes: value("VmHWM:")?,
    })
}

/// Returns the process id of a running node.
pub fn pid(cluster: &Cluster, node: &NodeName) -> anyhow::Result<u32> {
    cluster
        .node(node)
        .running()
        .with_context(|| format!("{node} is not running"))
}

/// Returns the resident memory of a node's process, in KiB.
pub fn resident_kib(cluster: &Cluster, node: &NodeName) -> anyhow::Result<u64> {
    Ok(memory(cluster, node)?.resident_bytes / 1_024)
}
