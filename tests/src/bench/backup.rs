//! Measures the cost of a backup and its effect on request latency.

use crate::bench::load::LoadResult;
use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::report::{Figure, Latency, Threshold, median};
use crate::bench::scale::{memory, mib, wait_until_idle};
use crate::cluster::Cluster;
use crate::names::NodeName;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How often to check whether the backup has finished and to sample the node's memory.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The load runs in slices of this length until the backup has finished.
const SLICE: Duration = Duration::from_millis(500);

/// The number of rounds. Each measures Encrypt with and without a concurrent backup.
const TURNS: usize = 7;

struct Backup {
    took: Duration,
    bytes: u64,
    /// The node's peak resident memory during the backup.
    resident_bytes: u64,
}

/// Runs `kmsctl backup create`, writing to the same disk that the node uses.
async fn back_up(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Backup> {
    let file = cluster
        .folder()
        .join(format!("{:x}.backup", rand::random::<u64>()));
    let began = Instant::now();
    let mut child = Command::new(&cluster.binaries().kmsctl)
        .arg("--config")
        .arg(cluster.kmsctl_config())
        .args(["--context", &node.region, "backup", "create", "--out"])
        .arg(&file)
        .stdout(std::process::Stdio::null())
        .spawn()?;
    let mut resident_bytes = 0;
    let status = loop {
        resident_bytes = resident_bytes.max(memory(cluster, node)?.resident_bytes);
        match child.try_wait()? {
            Some(status) => break status,
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    let took = began.elapsed();
    anyhow::ensure!(status.success(), "kmsctl backup create failed: {status}");
    let bytes = file.metadata()?.len();
    Ok(Backup {
        took,
        bytes,
        resident_bytes,
    })
}

/// Backs up a region with many keys, first while it is idle and then while callers send Encrypt at half the
/// leader's maximum rate.
///
/// # Errors
/// Fails if a backup fails.
#[expect(
    clippy::cast_precision_loss,
    reason = "sizes and times are shown with few digits"
)]
pub async fn measure_backup(
    cluster: &Cluster,
    leader: &NodeName,
    connections: &Connections,
    fixture: &Arc<Fixture>,
    keys: u64,
) -> anyhow::Result<Vec<Figure>> {
    wait_until_idle(cluster, &leader.region).await?;
    let load = Duration::from_secs(2);
    let full = connections
        .closed(Operation::Encrypt, fixture, CALLERS, load)
        .await?;
    let rate = (full.per_second() / 2.0).max(1.0);
    let before = memory(cluster, leader)?.resident_bytes;
    let alone = back_up(cluster, leader).await?;
    let (mut ratios, mut slowest) = (Vec::new(), Vec::new());
    for _ in 0..TURNS {
        let encrypt = |load| connections.open_at(Operation::Encrypt, fixture, rate, load);
        let p99_ms = |measured: &LoadResult| Latency::of(&measured.latency_us).p99_us as f64 / 1_000.0;
        let is_finished = AtomicBool::new(false);
        let meanwhile = async {
            let mut all = encrypt(SLICE).await?;
            while !is_finished.load(Ordering::Relaxed) {
                all.add(&encrypt(SLICE).await?)?;
            }
            all.without_failures()
        };
        let making = async {
            let backup = back_up(cluster, leader).await;
            is_finished.store(true, Ordering::Relaxed);
            backup
        };
        let (beside, backup) = tokio::join!(meanwhile, making);
        let (beside, quiet) = (p99_ms(&beside?), p99_ms(&encrypt(backup?.took).await?));
        ratios.push(beside / quiet.max(0.001));
        slowest.push(beside);
    }
    let grown = alone.resident_bytes.saturating_sub(before);
    Ok(vec![
        Figure::plain(format!("backup of {keys} keys"), alone.took.as_secs_f64(), "s"),
        Figure::plain(
            format!("backup of {keys} keys, file size"),
            mib(alone.bytes),
            "MiB",
        ),
        Figure::plain("additional node memory during the backup", mib(grown), "MiB"),
        Figure::plain(
            "99th percentile of Encrypt during a backup",
            median(&slowest),
            "ms",
        )
        .by("without a backup", median(&ratios))
        .ratio_must_be(Threshold::Below(2.0)),
    ])
}
