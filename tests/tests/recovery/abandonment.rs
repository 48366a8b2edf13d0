//! Operators abandon the replicas in a region that they believe is permanently lost. The keys continue to
//! work without those replicas.

use anyhow::Context;
use kms_harness::calls::{
    CALL, SETTLED, any_kms, create_key, describe, enabled, encrypt, ensure_deleted, replicate,
};
use kms_harness::cluster::Cluster;
use kms_harness::faults;
use kms_harness::ledger::{decrypt, within};
use kms_harness::test_cluster::{THREE_REGIONS, TestCluster};
use kms_harness::wait::until;
use kms_proto::kms::v1::{RotateKeyOnDemandRequest, ScheduleKeyDeletionRequest};
use std::sync::atomic::{AtomicU64, Ordering};

const HOUR_MS: u64 = 3_600 * 1_000;

/// Eight days.
const PAST_DELETION_MS: u64 = 8 * 24 * HOUR_MS;

fn abandon(cluster: &Cluster, region: &str, gone: &str) -> anyhow::Result<String> {
    cluster.kmsctl(&["--context", region, "replication", "abandon", gone, "--yes"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn key_stays_deleted_when_abandoned_replica_returns() -> anyhow::Result<()> {
    let cluster = TestCluster::start("abandoned", &THREE_REGIONS, 1).await?;
    let [here, gone, third] = THREE_REGIONS;
    // The command is refused whether or not the node has received a heartbeat from the region yet.
    let refused = abandon(&cluster, here, gone)
        .err()
        .context("a reachable region was abandoned")?;
    anyhow::ensure!(refused.to_string().contains("reachable"), "{refused}");
    let mut kms = any_kms(&cluster, here)?;
    let (kept, deleted) = (
        create_key(&mut kms, true).await?,
        create_key(&mut kms, true).await?,
    );
    for (key, region) in [(&kept, gone), (&kept, third), (&deleted, gone)] {
        replicate(&cluster, here, region, key).await?;
        enabled(&cluster, region, key).await?;
    }
    let ciphertext = encrypt(&mut kms, &kept, b"kept").await?;
    cluster.kill_all(&cluster.nodes_of(gone))?;
    until("the region to be unreachable", SETTLED, || async {
        let done = abandon(&cluster, here, gone)?;
        anyhow::ensure!(done.contains("abandoned 2 replicas"), "{done}");
        Ok(())
    })
    .await?;

    // Rotation, primary move and deletion work as if the abandoned replica had never existed.
    let request = RotateKeyOnDemandRequest { key_id: kept.clone() };
    kms.rotate_key_on_demand(within(request, CALL)).await?;
    until(
        "the rotation to complete and the role to move",
        SETTLED,
        || async {
            cluster.kmsctl(&["--context", here, "promote", &kept, third, "--wait=10s"])?;
            Ok(())
        },
    )
    .await?;
    assert_eq!(
        decrypt(&mut any_kms(&cluster, third)?, &ciphertext).await?,
        b"kept"
    );
    let request = ScheduleKeyDeletionRequest {
        key_id: deleted.clone(),
        pending_window_in_days: Some(7),
    };
    kms.schedule_key_deletion(within(request, CALL)).await?;
    let hours = AtomicU64::new(0);
    until("the key to be deleted", SETTLED, || async {
        // The waiting period starts at the next pulse, so the clock must keep advancing after the first jump.
        let ahead = hours.fetch_add(1, Ordering::Relaxed) * HOUR_MS + PAST_DELETION_MS;
        for node in cluster.nodes_of(here) {
            faults::move_clock(&cluster, &node, ahead.try_into()?)?;
        }
        ensure_deleted(&mut any_kms(&cluster, here)?, &deleted).await
    })
    .await?;

    // The region returns after all. Both of its copies become unusable, including that of the deleted key.
    for node in cluster.nodes_of(gone) {
        cluster.start(&node)?;
    }
    cluster.region_ready(gone).await?;
    until("its copies to be scheduled for deletion", SETTLED, || async {
        for key in [&kept, &deleted] {
            let copy = describe(&mut any_kms(&cluster, gone)?, key).await?;
            anyhow::ensure!(copy.key_state == "PendingDeletion", "{key}: {}", copy.key_state);
        }
        Ok(())
    })
    .await?;
    cluster.passed();
    Ok(())
}
