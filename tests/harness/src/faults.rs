//! Injects faults through the hooks of a server that was built with the `faults` feature.
//!
//! Any other server ignores the hooks' files and variables, so every function here fails for such a server.

use crate::cluster::Cluster;
use crate::files::private_folder;
use crate::names::NodeName;
use crate::test_cluster::TestCluster;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Mutex;

pub const DAY_MS: i64 = 86_400_000;

/// The offset of the node's clock, in milliseconds.
pub const CLOCK_OFFSET: &str = "fault-clock-offset-ms";
/// The reading of the clock that refills rate limits, in milliseconds. It stands still while the file exists.
pub const RATE_CLOCK: &str = "fault-rate-clock-ms";
/// The newest feature level that the node supports from its next start.
pub const NEWEST_LEVEL: &str = "fault-feature-level";
/// The quota of keys from the node's next start.
pub const KEYS_PER_ACCOUNT: &str = "fault-keys-per-account";
/// Syncs in a folder fail while it has this file.
pub const FAILING_SYNC: &str = "fault-sync";

const VARIABLE_PREFIX: &str = "CONCORD_FAULT_";

/// Fails unless the cluster's server has the hooks.
pub fn ensure_hooks(cluster: &Cluster) -> anyhow::Result<()> {
    static CHECKED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    let kmsd = &cluster.binaries().kmsd;
    let mut checked = CHECKED.lock().unwrap();
    if !checked.contains(kmsd) {
        anyhow::ensure!(
            aho_corasick::AhoCorasick::new([VARIABLE_PREFIX])?.is_match(&std::fs::read(kmsd)?),
            "cannot inject a fault: {} was built without the `faults` feature. Unset CONCORD_BINARIES, so that \
             the harness builds the server",
            kmsd.display()
        );
        checked.insert(kmsd.clone());
    }
    Ok(())
}

/// Returns the path of a hook's file in a node's data folder.
pub fn file(cluster: &Cluster, node: &NodeName, hook: &str) -> anyhow::Result<PathBuf> {
    ensure_hooks(cluster)?;
    Ok(cluster.node(node).data().join(hook))
}

/// Replaces a hook's file, and returns its path. The node never reads a partly written value.
pub fn set(cluster: &Cluster, node: &NodeName, hook: &str, value: impl ToString) -> anyhow::Result<PathBuf> {
    let path = file(cluster, node, hook)?;
    private_folder(&cluster.node(node).data())?;
    let staged = path.with_extension("new");
    std::fs::write(&staged, value.to_string())?;
    std::fs::rename(staged, &path)?;
    Ok(path)
}

/// Makes `CONCORD_FAULT_NAME` the only variable of a node's future starts.
pub fn set_variable(
    cluster: &mut Cluster,
    node: &NodeName,
    name: &str,
    value: impl ToString,
) -> anyhow::Result<()> {
    ensure_hooks(cluster)?;
    cluster.set_environment(
        node,
        vec![(format!("{VARIABLE_PREFIX}{name}"), value.to_string())],
    );
    Ok(())
}

/// Sets a node's clock offset as if that time had passed, so the node never holds log time from then on.
pub fn move_clock(cluster: &Cluster, node: &NodeName, offset_ms: i64) -> anyhow::Result<()> {
    set(cluster, node, "fault-clock-no-hold", "")?;
    jump_clock(cluster, node, offset_ms)
}

/// Sets a node's clock offset, as a wrong time source does.
pub fn jump_clock(cluster: &Cluster, node: &NodeName, offset_ms: i64) -> anyhow::Result<()> {
    set(cluster, node, CLOCK_OFFSET, offset_ms).map(drop)
}

/// Stops a node's rate clock, and sets it to `elapsed_ms` after the time at which it first stopped.
pub fn set_rate_clock(cluster: &Cluster, node: &NodeName, elapsed_ms: u64) -> anyhow::Result<()> {
    set(cluster, node, RATE_CLOCK, elapsed_ms).map(drop)
}

/// Plans a region of one node that has this injected fault.
pub async fn cluster_with_fault(fault: &str) -> anyhow::Result<TestCluster> {
    let mut cluster = TestCluster::make(fault, &["us-east-1"], 1, |_| ()).await?;
    for node in cluster.nodes() {
        set_variable(&mut cluster, &node, "PLANTED", fault)?;
    }
    Ok(cluster)
}
