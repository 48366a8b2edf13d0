//! Measures how fast replica regions catch up on keys that changed while they were down, and the sender's
//! resource use meanwhile.

use crate::bench::operations::Connections;
use crate::bench::report::{Figure, Threshold};
use crate::bench::scale::{mib, processor_seconds};
use crate::bench::sizes::BASE_KEYS;
use anyhow::Context;
use kms_harness::cluster::{Cluster, Endpoint};
use kms_harness::load::each_of;
use kms_harness::memory::memory;
use kms_harness::names::NodeName;
use kms_proto::admin::v1::DescribeReplicationRequest;
use kms_proto::kms::v1::{CreateKeyRequest, EnableKeyRotationRequest, ReplicateKeyRequest};
use std::sync::Arc;
use std::time::{Duration, Instant};

const DRAINED_WITHIN: Duration = Duration::from_secs(1_200);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the benchmark with `count` keys on a running cluster of three regions with one node each.
///
/// # Errors
/// Fails if a request fails or the outbox does not drain in time.
pub async fn drain(cluster: &Cluster, count: u64, rest: Duration) -> anyhow::Result<Vec<Figure>> {
    let nodes = cluster.nodes();
    let (sender, receivers) = nodes.split_first().context("the cluster has no nodes")?;
    let connections = Connections::open(cluster, &cluster.address(sender, Endpoint::Client))?;
    let regions: Arc<[String]> = receivers.iter().map(|node| node.region.clone()).collect();
    let keys = replicated_keys(&connections, regions, count).await?;
    wait_until_drained(cluster, sender).await?;
    receivers.iter().try_for_each(|node| cluster.stop(node))?;
    each_of(count, |number| {
        let (mut kms, key_id) = (connections.client(number), keys[number].clone());
        let request = EnableKeyRotationRequest {
            key_id,
            rotation_period_in_days: None,
        };
        async move { Ok(kms.enable_key_rotation(request).await.map(drop)?) }
    })
    .await?;
    anyhow::ensure!(
        outbox_depth(cluster, sender).await? == count * 2,
        "the outboxes do not hold every changed key"
    );
    tokio::time::sleep(rest).await;
    let before = memory(cluster, sender)?.resident_bytes;
    let (began, worked) = (Instant::now(), processor_seconds(cluster, &nodes[..1])?);
    cluster.start_all()?;
    let most = wait_until_drained(cluster, sender).await?;
    let took = began.elapsed().as_secs_f64();
    let worked = processor_seconds(cluster, &nodes[..1])? - worked;
    Ok(vec![
        Figure::plain(
            format!("catch-up of two regions on {count} changed keys"),
            count as f64 / took,
            "keys/s",
        ),
        Figure::plain("peak memory of the sender", mib(most), "MiB")
            .must_be_if(count <= BASE_KEYS, Threshold::AtMost(0.6 * 1_024.0)),
        Figure::plain("growth of the sender's memory", mib(most) - mib(before), "MiB")
            .by("before", mib(most) / mib(before))
            .ratio_must_be(Threshold::Below(1.2)),
        Figure::plain("processors used by the sender", worked / took, ""),
        Figure::plain(
            "processors used by both receivers",
            processor_seconds(cluster, receivers)? / took,
            "",
        ),
    ])
}

/// Creates `count` multi-Region keys with a replica in each of `regions`, and returns their ids.
pub(super) async fn replicated_keys(
    connections: &Connections,
    regions: Arc<[String]>,
    count: u64,
) -> anyhow::Result<Vec<String>> {
    each_of(count, |number| {
        let (mut kms, regions) = (connections.client(number), Arc::clone(&regions));
        async move {
            let request = CreateKeyRequest {
                multi_region: Some(true),
                ..Default::default()
            };
            let key_id = kms
                .create_key(request)
                .await?
                .into_inner()
                .key_metadata
                .unwrap_or_default()
                .key_id;
            for replica_region in regions.iter().cloned() {
                let key_id = key_id.clone();
                kms.replicate_key(ReplicateKeyRequest {
                    key_id,
                    replica_region,
                    ..Default::default()
                })
                .await?;
            }
            Ok(key_id)
        }
    })
    .await
}

async fn outbox_depth(cluster: &Cluster, sender: &NodeName) -> anyhow::Result<u64> {
    let request = DescribeReplicationRequest {
        limit: Some(1),
        ..Default::default()
    };
    let shown = cluster
        .admin(sender)?
        .describe_replication(request)
        .await?
        .into_inner();
    Ok(shown.peers.iter().map(|peer| peer.outbox_depth).sum())
}

/// Waits until the sender's outbox is empty. Returns the sender's peak resident memory in bytes.
pub(super) async fn wait_until_drained(cluster: &Cluster, sender: &NodeName) -> anyhow::Result<u64> {
    let (began, mut most) = (Instant::now(), 0);
    loop {
        most = most.max(memory(cluster, sender)?.resident_bytes);
        match outbox_depth(cluster, sender).await? {
            0 => return Ok(most),
            left => anyhow::ensure!(
                began.elapsed() < DRAINED_WITHIN,
                "timed out with an outbox depth of {left}"
            ),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
