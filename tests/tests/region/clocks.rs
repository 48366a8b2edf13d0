//! One clock that is a year ahead causes no early deletion. Advancing all clocks deletes the keys that are
//! due.

mod jumps;

use kms_harness::calls::{CALL, SETTLED, any_kms, create_key, describe, status};
use kms_harness::client::exception;
use kms_harness::cluster::Cluster;
use kms_harness::faults::{DAY_MS, move_clock};
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::replacement::lead;
use kms_harness::test_cluster::TestCluster;
use kms_harness::wait::until;
use kms_proto::kms::v1::ScheduleKeyDeletionRequest;

const REGION: &str = "us-east-1";

/// Returns the region's log time in milliseconds.
async fn log_time_ms(cluster: &Cluster, node: &NodeName) -> anyhow::Result<i64> {
    let at = status(cluster, node).await?.log_time.unwrap_or_default();
    Ok(at.seconds * 1_000 + i64::from(at.nanos / 1_000_000))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn deletion_follows_cluster_time_and_ignores_one_wrong_clock() -> anyhow::Result<()> {
    let cluster = TestCluster::start("clocks", &[REGION], 3).await?;
    let key = create_key(&mut any_kms(&cluster, REGION)?, false).await?;
    let request = ScheduleKeyDeletionRequest {
        key_id: key.clone(),
        pending_window_in_days: Some(7),
    };
    any_kms(&cluster, REGION)?
        .schedule_key_deletion(within(request, CALL))
        .await?;
    let nodes = cluster.nodes_of(REGION);
    for wrong in &nodes {
        move_clock(&cluster, wrong, 365 * DAY_MS)?;
        lead(&cluster, wrong).await?;
        let before = log_time_ms(&cluster, &nodes[0]).await?;
        // Log time must keep following the correct clocks, even though the leader's clock is wrong.
        until("log time to advance", SETTLED, || async {
            let now = log_time_ms(&cluster, &nodes[0]).await?;
            anyhow::ensure!(now > before, "it stays at {now}");
            Ok(())
        })
        .await?;
        let moved = log_time_ms(&cluster, &nodes[0]).await? - before;
        assert!(
            moved < DAY_MS,
            "one wrong clock ({wrong}) moved log time by {moved} ms"
        );
        assert_eq!(
            describe(&mut any_kms(&cluster, REGION)?, &key).await?.key_state,
            "PendingDeletion"
        );
        move_clock(&cluster, wrong, 0)?;
    }
    for node in &nodes {
        move_clock(&cluster, node, 8 * DAY_MS)?;
    }
    until("the due key to be deleted", SETTLED, || async {
        match any_kms(&cluster, REGION)?
            .describe_key(within(
                kms_proto::kms::v1::DescribeKeyRequest {
                    key_id: key.clone(),
                    ..Default::default()
                },
                CALL,
            ))
            .await
        {
            Err(status) if exception(&status) == "NotFoundException" => Ok(()),
            other => anyhow::bail!("it is still there: {:?}", other.map(|_| ())),
        }
    })
    .await?;
    cluster.passed();
    Ok(())
}
