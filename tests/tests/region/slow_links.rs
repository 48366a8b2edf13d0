//! Transfers of the log, of snapshots and between regions finish over slow links.

use kms_harness::calls::{CALL, any_kms, create_key, enabled, same_state_hash, status};
use kms_harness::cluster::{Endpoint, Plan};
use kms_harness::disk_filling::change;
use kms_harness::ledger::within;
use kms_harness::namespace::isolated;
use kms_harness::packet_filter::BandwidthLimit;
use kms_harness::programs;
use kms_harness::replacement::{lead, purge_logs, start_new_node};
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::ReplicateKeyRequest;
use std::time::Duration;

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(60);

/// A follower misses `keys` keys of 32 KiB, and returns behind a slow link.
async fn follower_catches_up(keys: usize, kbit_per_second: u32, needs_snapshot: bool) -> anyhow::Result<()> {
    let cluster = TestCluster::start("slow-follower", &[US], 3).await?;
    let nodes = cluster.nodes();
    let (leader, follower) = (&nodes[0], &nodes[2]);
    lead(&cluster, leader).await?;
    cluster.kill(follower)?;
    let mut kms = cluster.kms(leader)?;
    for _ in 0..keys {
        let key = create_key(&mut kms, false).await?;
        change(&mut kms, &key).await?;
    }
    if needs_snapshot {
        purge_logs(&cluster, US).await?;
    }
    let missed = status(&cluster, leader).await?.applied_index;
    let _limit = BandwidthLimit::towards(cluster.port(follower, Endpoint::Raft), kbit_per_second)?;
    cluster.start(follower)?;
    let snapshot_index = until("the follower to catch up", CAUGHT_UP_WITHIN, || async {
        let status = cluster.status(follower).await?;
        anyhow::ensure!(
            status.applied_index >= missed,
            "it is at {} of {missed}",
            status.applied_index
        );
        Ok(status.snapshot_index)
    })
    .await?;
    assert_eq!(snapshot_index > 0, needs_snapshot);
    same_state_hash(&cluster, US).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn backlog_of_5_mb_crosses_a_link_of_20_mbit() -> anyhow::Result<()> {
    isolated(async || follower_catches_up(160, 20_000, false).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn log_crosses_a_link_of_600_kbit() -> anyhow::Result<()> {
    isolated(async || follower_catches_up(36, 600, false).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn snapshot_crosses_a_link_of_600_kbit() -> anyhow::Result<()> {
    isolated(async || follower_catches_up(36, 600, true).await).await
}

/// Each transfer takes long enough for the leader to be due for another snapshot, which keeps only twelve entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn follower_catches_up_although_the_transfer_outlasts_the_kept_log() -> anyhow::Result<()> {
    isolated(async || {
        let frequent = |plan: &mut Plan| plan.snapshot_every_entries = Some(50);
        let cluster = TestCluster::start_with("outlasted-log", &[US], 3, frequent).await?;
        let nodes = cluster.nodes();
        let (leader, follower) = (&nodes[0], &nodes[2]);
        lead(&cluster, leader).await?;
        cluster.kill(follower)?;
        let mut kms = cluster.kms(leader)?;
        for _ in 0..80 {
            let key = create_key(&mut kms, false).await?;
            change(&mut kms, &key).await?;
        }

        let _limit = BandwidthLimit::towards(cluster.port(follower, Endpoint::Raft), 2_000)?;
        cluster.start(follower)?;
        let load = async {
            loop {
                create_key(&mut kms, false).await?;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let caught_up = until("the follower to catch up", CAUGHT_UP_WITHIN, || async {
            let wanted = status(&cluster, leader).await?.applied_index;
            let applied = cluster.status(follower).await?.applied_index;
            anyhow::ensure!(applied >= wanted, "it is at {applied} of {wanted}");
            Ok(())
        });
        tokio::select! {
            result = load => return result,
            result = caught_up => result?,
        }

        same_state_hash(&cluster, US).await?;
        cluster.passed();
        Ok(())
    })
    .await
}

/// The snapshot takes longer than the ten seconds after which the leader reports its progress.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn add_node_shows_the_progress_of_a_slow_snapshot() -> anyhow::Result<()> {
    isolated(async || {
        let mut cluster = TestCluster::start("slow-new-node", &[US], 1).await?;
        let mut kms = any_kms(&cluster, US)?;
        for _ in 0..140 {
            let key = create_key(&mut kms, false).await?;
            change(&mut kms, &key).await?;
        }
        purge_logs(&cluster, US).await?;

        let node = start_new_node(&mut cluster, US).await?;
        let port = cluster.port(&node, Endpoint::Raft);
        let _limit = BandwidthLimit::towards(port, 2_400)?;
        let mut command = programs::command(&cluster.binaries().kmsctl);
        command.arg("--config").arg(cluster.kmsctl_config());
        command.args(["--context", US, "--output", "json", "region", "add-node"]);
        let output = command.arg(format!("2=127.0.0.1:{port}")).output().await?;

        let progress = String::from_utf8(output.stderr)?;
        assert!(output.status.success(), "{progress}");
        assert!(progress.starts_with("node 2 "), "{progress}");
        let printed: serde_json::Value = serde_json::from_slice(&output.stdout)?;
        assert_eq!(printed["Members"][1]["Voter"], true, "{printed}");
        same_state_hash(&cluster, US).await?;
        cluster.passed();
        Ok(())
    })
    .await
}

/// The backlog fits into one request, which would take longer than its timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn replicas_reach_a_region_behind_a_link_of_800_kbit() -> anyhow::Result<()> {
    isolated(async || {
        let cluster = TestCluster::start("slow-region", &[US, EU], 1).await?;
        let (peer, mut kms) = (cluster.nodes_of(EU).remove(0), any_kms(&cluster, US)?);
        cluster.kill(&peer)?;
        let mut keys = Vec::new();
        for _ in 0..30 {
            let key_id = create_key(&mut kms, true).await?;
            keys.push(key_id.clone());
            let request = ReplicateKeyRequest {
                key_id,
                replica_region: EU.to_owned(),
                description: Some("\u{20000}".repeat(8_192)),
                ..Default::default()
            };
            kms.replicate_key(within(request, CALL)).await?;
        }
        let _limit = BandwidthLimit::towards(cluster.port(&peer, Endpoint::Replication), 800)?;
        cluster.start(&peer)?;
        for key in keys {
            enabled(&cluster, EU, &key).await?;
        }
        cluster.passed();
        Ok(())
    })
    .await
}
