//! A node locks all of its memory. It still releases unused memory, and it detects at startup a lock limit
//! that it could reach under load.

use super::{REGION, one_node};
use anyhow::Context;
use kms_harness::calls::{SETTLED, any_kms, create_key, encrypt};
use kms_harness::cluster::Cluster;
use kms_harness::names::NodeName;
use kms_harness::summary::{figure, skipped};
use kms_harness::wait::until;
use std::process::Command;

const GUARANTEE: &str = "locked memory";

/// Number of connections in a burst.
const CONNECTIONS: usize = 600;

/// Returns a field of `/proc/PID/status` in MiB.
fn memory_mib(cluster: &Cluster, node: &NodeName, what: &str) -> anyhow::Result<u64> {
    let pid = cluster.node(node).running().context("the node runs")?;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(what))
        .context("no such line")?;
    let kib: u64 = line.trim_matches([':', '\t', ' ', 'k', 'B']).parse()?;
    Ok(kib / 1024)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn locked_memory_is_released_after_a_burst() -> anyhow::Result<()> {
    let (cluster, node) = one_node("memory", "info").await?;
    cluster.bring_up().await?;
    if memory_mib(&cluster, &node, "VmLck")? == 0 {
        skipped(GUARANTEE, "this user may not lock memory");
        cluster.passed();
        return Ok(());
    }
    let key = create_key(&mut any_kms(&cluster, REGION)?, false).await?;
    let before = memory_mib(&cluster, &node, "VmRSS")?;
    let mut callers = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut kms = cluster.kms(&node)?;
        encrypt(&mut kms, &key, &[7; 4096]).await?;
        callers.push(kms);
    }
    let peak = memory_mib(&cluster, &node, "VmRSS")?;
    drop(callers);
    let after = until("the memory to be released", SETTLED, || async {
        encrypt(&mut any_kms(&cluster, REGION)?, &key, b"life goes on").await?;
        let after = memory_mib(&cluster, &node, "VmRSS")?;
        anyhow::ensure!(
            after * 10 <= before * 12,
            "{after} MiB, {before} MiB before, {peak} MiB in a burst"
        );
        Ok(after)
    })
    .await?;
    figure(
        GUARANTEE,
        &format!("{before} MiB, {peak} MiB in a burst, {after} MiB after it"),
    );
    cluster.passed();
    Ok(())
}

/// Starts a production node with locked memory limited to 4 GiB, and returns its standard error. The limit is
/// below both the machine's memory and the address space that a node reserves.
fn start_with_limit(cluster: &Cluster, node: &NodeName) -> anyhow::Result<String> {
    let files = cluster.node(node);
    let config = std::fs::read_to_string(files.config())?;
    let production = files.folder.join("production.toml");
    std::fs::write(
        &production,
        config.replace("mode = \"development\"", "mode = \"production\""),
    )?;
    let limit = format!("--memlock={0}:{0}", 4_u64 << 30);
    // The limit applies to root only without CAP_IPC_LOCK.
    let mut command = if nix::unistd::Uid::effective().is_root() {
        let mut command = Command::new("setpriv");
        command.args(["--bounding-set=-ipc_lock", "--inh-caps=-ipc_lock", "prlimit"]);
        command
    } else {
        Command::new("prlimit")
    };
    let done = command
        .arg(limit)
        .arg(&cluster.binaries().kmsd)
        .args(["run", "--config"])
        .arg(&production)
        .output()?;
    anyhow::ensure!(!done.status.success(), "the node ran");
    Ok(String::from_utf8_lossy(&done.stderr).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn insufficient_memlock_limit_is_detected_at_startup() -> anyhow::Result<()> {
    let (cluster, node) = one_node("memlock", "info").await?;
    let printed = start_with_limit(&cluster, &node)?;
    if printed.starts_with("prlimit:") {
        skipped(GUARANTEE, "this user may not raise RLIMIT_MEMLOCK")
    } else {
        assert!(printed.contains("cannot lock memory"), "{printed}")
    }
    cluster.passed();
    Ok(())
}
