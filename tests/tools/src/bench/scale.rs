//! Measurements other than throughput: memory and disk use, restart time with many keys, and replication
//! latency.

use crate::bench::operations::{CALLERS, Connections, Fixture, Operation};
use crate::bench::usage::{total_seconds, wait_until_quiet};
use anyhow::Context;
use hdrhistogram::Histogram;
use kms_harness::client::Kms;
use kms_harness::cluster::Cluster;
use kms_harness::memory::pid;
use kms_harness::names::NodeName;
use kms_harness::wait::until;
use kms_proto::kms::v1::{
    CreateKeyRequest, DescribeKeyRequest, EnableKeyRotationRequest, GetKeyRotationStatusRequest,
    ReplicateKeyRequest,
};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const RESTART_WITHIN: Duration = Duration::from_secs(1_800);
const VISIBLE_WITHIN: Duration = Duration::from_secs(30);
/// The shortest and the longest load with which [`fill`] creates keys.
const FILL_SECONDS: (f64, f64) = (0.05, 2.0);
/// How long nodes must be idle to have finished their background work, which has short pauses.
const IDLE_WINDOW: Duration = Duration::from_secs(2);
/// Rotation periods, in days. Each change uses the next one.
const PERIODS: std::ops::Range<i32> = 90..2_560;

pub(super) fn pids(cluster: &Cluster, nodes: &[NodeName]) -> anyhow::Result<Vec<u32>> {
    nodes.iter().map(|node| pid(cluster, node)).collect()
}

pub(super) fn follower_of(cluster: &Cluster, leader: &NodeName) -> anyhow::Result<NodeName> {
    let mut nodes = cluster.nodes_of(&leader.region).into_iter();
    nodes
        .find(|node| node != leader)
        .context("the region has no followers")
}

/// Runs `work`, and returns its output and the highest value that `sample` has returned meanwhile.
pub(super) async fn peak_during<T>(
    work: impl Future<Output = anyhow::Result<T>>,
    interval: Duration,
    sample: impl Fn() -> anyhow::Result<u64>,
) -> anyhow::Result<(T, u64)> {
    let (mut work, mut peak) = (Box::pin(work), 0);
    loop {
        peak = peak.max(sample()?);
        if let Ok(output) = tokio::time::timeout(interval, &mut work).await {
            return Ok((output?, peak.max(sample()?)));
        }
    }
}

/// Converts bytes to MiB.
#[expect(clippy::cast_precision_loss, reason = "MiB are shown with one digit")]
pub fn mib(bytes: u64) -> f64 {
    bytes as f64 / 1_048_576.0
}

/// Returns the total processor time that `nodes` have used since they started.
///
/// # Errors
/// Fails if a node is not running or `/proc` cannot be read.
pub fn processor_seconds(cluster: &Cluster, nodes: &[NodeName]) -> anyhow::Result<f64> {
    total_seconds(&pids(cluster, nodes)?)
}

/// Returns the disk space allocated to all files under `folder`. Files deleted during the scan are ignored.
///
/// # Errors
/// Returns any other I/O error.
pub fn folder_bytes(folder: &Path) -> std::io::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        let found = match std::fs::symlink_metadata(&path) {
            Ok(file) if file.is_dir() => folder_bytes(&path),
            Ok(file) => Ok(file.blocks() * 512),
            Err(gone) => Err(gone),
        };
        match found {
            Ok(found) => bytes += found,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(bytes)
}

/// Creates keys until the region has at least `count`, and returns the actual number.
///
/// # Errors
/// Fails if no more keys can be created.
pub async fn fill(
    cluster: &Cluster,
    leader: &NodeName,
    connections: &Connections,
    fixture: &Arc<Fixture>,
    count: u64,
) -> anyhow::Result<u64> {
    let mut per_second = f64::INFINITY;
    loop {
        let keys = cluster.status(leader).await?.key_count;
        if keys >= count {
            return Ok(keys);
        }
        // The last load is shorter, so that the region gets few more keys than it should.
        let seconds = ((count - keys) as f64 / per_second).clamp(FILL_SECONDS.0, FILL_SECONDS.1);
        let created = connections
            .closed(
                Operation::CreateKey,
                fixture,
                CALLERS,
                Duration::from_secs_f64(seconds),
            )
            .await?;
        anyhow::ensure!(
            created.succeeded > 0,
            "cannot create more keys: {:?}",
            created.first_failure
        );
        per_second = created.per_second();
    }
}

/// Stops a node gracefully, starts it, and returns the time from the start until it serves requests.
///
/// # Errors
/// Fails if the node does not stop or serve in time.
pub async fn restart(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Duration> {
    tokio::task::block_in_place(|| {
        // A node with a million keys may need longer to exit than a test allows.
        cluster
            .stop(node)
            .or_else(|_| cluster.node(node).wait_gone(RESTART_WITHIN))
    })?;

    let began = Instant::now();
    cluster.start(node)?;
    until(&format!("{node} to serve requests"), RESTART_WITHIN, || {
        cluster.answers(node)
    })
    .await?;
    Ok(began.elapsed())
}

/// Creates a multi-Region key, replicates it to `region`, and returns its id once the replica is Enabled.
///
/// # Errors
/// Fails if a request fails or the replica is not Enabled in time.
pub async fn replicated_key(here: &mut Kms, there: &Kms, region: &str) -> anyhow::Result<String> {
    let request = CreateKeyRequest {
        multi_region: Some(true),
        ..Default::default()
    };
    let created = here.create_key(request).await?.into_inner();
    let key_id = created
        .key_metadata
        .context("CreateKey returned no metadata")?
        .key_id;
    let request = ReplicateKeyRequest {
        key_id: key_id.clone(),
        replica_region: region.to_owned(),
        ..Default::default()
    };
    here.replicate_key(request).await?;
    until("the replica to be Enabled", VISIBLE_WITHIN, || {
        let (mut there, key_id) = (there.clone(), key_id.clone());
        async move {
            let request = DescribeKeyRequest {
                key_id,
                ..Default::default()
            };
            let shown = there.describe_key(request).await?.into_inner();
            let state = shown.key_metadata.unwrap_or_default().key_state;
            anyhow::ensure!(state == "Enabled", "the replica is {state}");
            Ok(())
        }
    })
    .await?;
    Ok(key_id)
}

/// Repeatedly changes the rotation period on the primary. Measures the time from the start of each request
/// until the replica shows the change.
///
/// # Errors
/// Fails if a change is rejected or does not become visible in time.
pub async fn visible_in_peer(
    here: &mut Kms,
    there: &mut Kms,
    key_id: &str,
    changes: usize,
) -> anyhow::Result<Histogram<u64>> {
    let mut latency_us = Histogram::new(3)?;
    for period in PERIODS.take(changes) {
        let began = Instant::now();
        let request = EnableKeyRotationRequest {
            key_id: key_id.to_owned(),
            rotation_period_in_days: Some(period),
        };
        here.enable_key_rotation(request).await?;
        loop {
            let request = GetKeyRotationStatusRequest {
                key_id: key_id.to_owned(),
            };
            let shown = there.get_key_rotation_status(request).await?.into_inner();
            if shown.rotation_period_in_days == Some(period) {
                break;
            }
            anyhow::ensure!(
                began.elapsed() < VISIBLE_WITHIN,
                "the peer still shows {:?}",
                shown.rotation_period_in_days
            );
        }
        latency_us.record(u64::try_from(began.elapsed().as_micros())?)?;
    }
    Ok(latency_us)
}

/// Waits until the region's nodes are idle. They keep writing images and snapshots for a while after many
/// writes.
pub(super) async fn wait_until_idle(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    wait_until_quiet(&pids(cluster, &cluster.nodes_of(region))?, IDLE_WINDOW).await
}
