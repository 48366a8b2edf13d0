//! All clocks of a region jump, or a node starts with a wrong one.

use super::{REGION, log_time_ms};
use anyhow::Context;
use kms_harness::calls::{
    CALL, SETTLED, any_kms, create_key, describe, encrypt, ensure_deleted, replicate, reported, status,
};
use kms_harness::faults::{DAY_MS, jump_clock, move_clock};
use kms_harness::imports::prepare_import;
use kms_harness::ledger::within;
use kms_harness::operators::require_approvals;
use kms_harness::restore::{plan_first, restore_on};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::{ImportKeyMaterialRequest, ReplicateKeyRequest, ScheduleKeyDeletionRequest};
use std::time::{Duration, SystemTime};

const PEER: &str = "eu-west-1";

/// The leader considers a pulse every second, and the nodes compare their clocks every two.
const SEVERAL_PULSES: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn brief_jump_of_all_clocks_deletes_nothing() -> anyhow::Result<()> {
    let cluster = TestCluster::start("clock-jump", &[REGION, PEER], 1).await?;
    let (node, mut kms) = (cluster.nodes_of(REGION).remove(0), any_kms(&cluster, REGION)?);
    let schedule_deletion = async || {
        let mut kms = any_kms(&cluster, REGION)?;
        let key_id = create_key(&mut kms, false).await?;
        let request = ScheduleKeyDeletionRequest {
            key_id: key_id.clone(),
            pending_window_in_days: Some(7),
        };
        kms.schedule_key_deletion(within(request, CALL)).await?;
        anyhow::Ok(key_id)
    };
    let pulse_follows = async || {
        let before = log_time_ms(&cluster, &node).await?;
        until("a pulse", SETTLED, || async {
            anyhow::ensure!(log_time_ms(&cluster, &node).await? > before);
            Ok(())
        })
        .await
    };
    let expiring = ImportKeyMaterialRequest {
        expiration_model: Some("KEY_MATERIAL_EXPIRES".to_owned()),
        valid_to: Some((SystemTime::now() + Duration::from_secs(86_400)).into()),
        ..prepare_import(kms.clone(), &[7; 32]).await?
    };
    let imported = expiring.key_id.clone();
    kms.import_key_material(within(expiring, CALL)).await?;
    let earlier = schedule_deletion().await?;
    pulse_follows().await?;

    jump_clock(&cluster, &node, 200 * DAY_MS)?;
    tokio::time::sleep(SEVERAL_PULSES).await;
    assert_eq!(describe(&mut kms, &earlier).await?.key_state, "PendingDeletion");
    reported(&cluster, "log_time_stopped", "held for another").await?;
    assert!(encrypt(&mut kms, &imported, b"expired").await.is_err());
    replicate(&cluster, REGION, PEER, &create_key(&mut kms, true).await?).await?;

    jump_clock(&cluster, &node, 0)?;
    until("the material to work again", SETTLED, || async {
        encrypt(&mut kms.clone(), &imported, b"kept").await
    })
    .await?;

    // A waiting period that is requested during a hold starts when the hold ends.
    jump_clock(&cluster, &node, 30 * DAY_MS)?;
    let later = schedule_deletion().await?;
    tokio::time::sleep(SEVERAL_PULSES).await;
    move_clock(&cluster, &node, 30 * DAY_MS)?;
    until("the due key to be deleted", SETTLED, || async {
        ensure_deleted(&mut kms.clone(), &earlier).await
    })
    .await?;
    assert_eq!(describe(&mut kms, &later).await?.key_state, "PendingDeletion");
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn node_that_starts_with_a_wrong_clock_is_not_ready() -> anyhow::Result<()> {
    let cluster = TestCluster::start("wrong-boot", &[REGION], 3).await?;
    let nodes = cluster.nodes();
    let (running, wrong) = (&nodes[0], &nodes[1]);
    cluster.kill_all(&nodes[1..])?;
    tokio::time::sleep(SEVERAL_PULSES).await;
    let reason_of = async |node| anyhow::Ok(status(&cluster, node).await?.not_serving_reason);
    let is_ready = async |node| {
        until("the node to be ready", SETTLED, || async {
            reason_of(node)
                .await?
                .map_or(Ok(()), |reason| anyhow::bail!(reason))
        })
        .await
    };
    jump_clock(&cluster, wrong, DAY_MS / 12)?;
    cluster.start(wrong)?;
    until("the node to doubt its clock", SETTLED, || async {
        let reason = reason_of(wrong).await?.context("the node is ready")?;
        anyhow::ensure!(reason.contains("differs from that of node 1"), "{reason}");
        Ok(())
    })
    .await?;
    is_ready(running).await?;
    reported(&cluster, "clock_skew", "The clock of node 2").await?;

    // After a restart of both, neither clock has been running.
    cluster.kill_all(&nodes[..2])?;
    cluster.start(running)?;
    cluster.start(wrong)?;
    reported(&cluster, "clock_skew", "no majority decides").await?;
    is_ready(running).await?;
    is_ready(wrong).await?;
    cluster.passed();
    Ok(())
}

/// Log time is past the expiry of the peer's HPKE key, as a jump left it in earlier releases.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn region_whose_log_time_ran_ahead_replicates_and_shows_lag() -> anyhow::Result<()> {
    let cluster = TestCluster::start("log-time-ahead", &[REGION, PEER], 1).await?;
    let (node, mut kms) = (cluster.nodes_of(REGION).remove(0), any_kms(&cluster, REGION)?);
    let far_ms = log_time_ms(&cluster, &node).await? + 200 * DAY_MS;
    move_clock(&cluster, &node, 200 * DAY_MS)?;
    until("log time to jump", SETTLED, || async {
        anyhow::ensure!(log_time_ms(&cluster, &node).await? >= far_ms);
        Ok(())
    })
    .await?;
    move_clock(&cluster, &node, 0)?;
    replicate(&cluster, REGION, PEER, &create_key(&mut kms, true).await?).await?;
    reported(&cluster, "log_time_stopped", "ahead of its clocks").await?;
    let request = prepare_import(kms.clone(), &[7; 32]).await?;
    kms.import_key_material(within(request, CALL)).await?;

    cluster.kill_all(&cluster.nodes_of(PEER))?;
    let request = ReplicateKeyRequest {
        key_id: create_key(&mut kms, true).await?,
        replica_region: PEER.to_owned(),
        ..Default::default()
    };
    kms.replicate_key(within(request, CALL)).await?;
    until("the lag to grow", SETTLED, || async {
        let health = status(&cluster, &node).await?.health.unwrap_or_default();
        anyhow::ensure!(health.peers[0].lag_ms > Some(1_500), "{:?}", health.peers);
        Ok(())
    })
    .await?;
    assert!(log_time_ms(&cluster, &node).await? >= far_ms);
    cluster.passed();
    Ok(())
}

/// The waiting period in the backup has passed by the clock. The owner may have cancelled it after the backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn restore_of_an_old_backup_serves_and_holds_deletions() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("old-backup", &[REGION], 1).await?;
    let mut kms = any_kms(&cluster, REGION)?;
    let (kept, key_id) = (
        create_key(&mut kms, false).await?,
        create_key(&mut kms, false).await?,
    );
    let request = ScheduleKeyDeletionRequest {
        key_id: key_id.clone(),
        pending_window_in_days: Some(7),
    };
    kms.schedule_key_deletion(within(request, CALL)).await?;
    tokio::time::sleep(SEVERAL_PULSES).await;
    let file = cluster.folder().join("region.backup").display().to_string();
    cluster.kmsctl(&["backup", "create", "--out", &file])?;
    cluster.kill_all(&cluster.nodes())?;

    let node = plan_first(&mut cluster, REGION)?;
    restore_on(&cluster, REGION, &node, ["--from", &file]).await?;
    cluster.region_ready(REGION).await?;
    jump_clock(&cluster, &node, 30 * DAY_MS)?;
    cluster.kmsctl(&["region", "unfence", "--yes"])?;
    cluster.kill(&node)?;
    require_approvals(&cluster, &node)?;
    cluster.start(&node)?;
    cluster.region_ready(REGION).await?;

    reported(&cluster, "log_time_stopped", "held for another").await?;
    let mut kms = any_kms(&cluster, REGION)?;
    encrypt(&mut kms, &kept, b"served").await?;
    assert_eq!(describe(&mut kms, &key_id).await?.key_state, "PendingDeletion");
    cluster.passed();
    Ok(())
}
