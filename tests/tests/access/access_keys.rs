//! Creates and deletes access keys while leaders are killed. An acknowledged access key must authenticate in
//! every region. Once its deletion is acknowledged, no node of its home region may accept it.

use http::StatusCode;
use kms_harness::aws_profiles::AwsCredentials;
use kms_harness::calls::{CALL, SETTLED, same_state_hash};
use kms_harness::cluster::{ACCOUNT, Cluster, Endpoint};
use kms_harness::http_callers::{Call, Callers, Target};
use kms_harness::ledger::within;
use kms_harness::names::NodeName;
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use kms_harness::wait::until;
use kms_proto::admin::v1::DeleteAccessKeyRequest;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

const HOME: &str = "us-east-1";
const OTHER: &str = "eu-west-1";
/// Pause between changes. It limits the number of access keys that must be verified afterwards.
const PACE: Duration = Duration::from_millis(25);
/// One in this many new access keys is deleted.
const DELETED_ONE_IN: usize = 3;
const REFUSED: &str = "UnrecognizedClientException";

/// Minimum number of acknowledged changes between two kills.
const CHANGES: usize = 20;

/// The writer's change count and stop flag.
#[derive(Default)]
struct Progress {
    changes: AtomicUsize,
    stop: AtomicBool,
}

/// The changes that the cluster acknowledged.
#[derive(Default)]
struct Acknowledged {
    created: Vec<AwsCredentials>,
    deleted: Vec<AwsCredentials>,
    /// Number of deletions that were checked on another node immediately afterwards.
    refused_at_once: usize,
}

/// Calls ListKeys on `node`, signed with `key`, and returns the response's status and body.
async fn call_as(
    callers: &Callers,
    node: &NodeName,
    key: &AwsCredentials,
) -> anyhow::Result<(StatusCode, String)> {
    let signed = Call::new(callers.target(), &node.region, key, "ListKeys", "{}").sign()?;
    let (status, body) = tokio::time::timeout(CALL, callers.call(0, &signed)).await??;
    Ok((status, String::from_utf8_lossy(&body).into_owned()))
}

fn caller_of(cluster: &Cluster, node: &NodeName) -> anyhow::Result<Callers> {
    let port = cluster.port(node, Endpoint::Http);
    Ok(Callers::new(
        &Target::new(port, &cluster.client_ca(), b"http/1.1")?,
        1,
    ))
}

async fn delete(cluster: &Cluster, node: &NodeName, key: &AwsCredentials) -> anyhow::Result<()> {
    let request = DeleteAccessKeyRequest {
        access_key_id: key.access_key_id.clone(),
    };
    cluster
        .admin(node)?
        .delete_access_key(within(request, CALL))
        .await?;
    Ok(())
}

/// Creates access keys and deletes some of them, using each node in turn, until the stop flag is set. Calls
/// that fail have an unknown outcome and are not recorded.
async fn create_and_delete(cluster: &Cluster, progress: &Progress) -> anyhow::Result<Acknowledged> {
    let nodes = cluster.nodes_of(HOME);
    let mut turns = nodes.iter().cycle();
    let mut next = || turns.next().unwrap();
    let mut acknowledged = Acknowledged::default();
    for number in 0.. {
        if progress.stop.load(Ordering::Relaxed) {
            break;
        }
        tokio::time::sleep(PACE).await;
        let principal = format!("arn:aws:iam::{ACCOUNT}:user/u{number}");
        let Ok(key) = cluster.create_access_key(next(), principal).await else {
            continue;
        };
        progress.changes.fetch_add(1, Ordering::Relaxed);
        if number % DELETED_ONE_IN != 0 {
            acknowledged.created.push(key);
            continue;
        }
        if delete(cluster, next(), &key).await.is_err() {
            continue;
        }
        let elsewhere = next();
        // An unreachable node cannot accept the deleted key, so a transport error is not a failure.
        if let Ok((status, body)) = call_as(&caller_of(cluster, elsewhere)?, elsewhere, &key).await {
            let refused = status.is_server_error() || body.contains(REFUSED);
            assert!(refused, "{elsewhere} after the deletion: {status} {body}");
            acknowledged.refused_at_once += 1;
        }
        acknowledged.deleted.push(key);
    }
    Ok(acknowledged)
}

/// Repeatedly kills and restarts the home region's leader while changes are in progress.
async fn kill_leaders(cluster: &Cluster, progress: &Progress) -> anyhow::Result<()> {
    for _ in 0..rounds(2, 10) {
        let wanted = progress.changes.load(Ordering::Relaxed) + CHANGES;
        until("changes", SETTLED, || async {
            let changes = progress.changes.load(Ordering::Relaxed);
            anyhow::ensure!(changes >= wanted, "{changes} of {wanted}");
            Ok(())
        })
        .await?;
        let leader = until("a leader", SETTLED, || cluster.leader(HOME)).await?;
        cluster.kill(&leader)?;
        until("another leader", SETTLED, || async {
            let now = cluster.leader(HOME).await?;
            anyhow::ensure!(now != leader, "{now} is dead");
            Ok(())
        })
        .await?;
        cluster.start(&leader)?;
        cluster.region_ready(HOME).await?;
    }
    Ok(())
}

/// Checks that every node accepts each created access key and rejects each deleted one.
async fn verify(cluster: &Cluster, acknowledged: &Acknowledged) -> anyhow::Result<()> {
    for node in cluster.nodes_of(HOME).into_iter().chain(cluster.nodes_of(OTHER)) {
        let callers = caller_of(cluster, &node)?;
        for key in &acknowledged.created {
            until(
                &format!("{node} to accept a created access key"),
                SETTLED,
                || async {
                    let (status, body) = call_as(&callers, &node, key).await?;
                    anyhow::ensure!(status == StatusCode::OK, "{status} {body}");
                    Ok(())
                },
            )
            .await?;
        }
        for key in &acknowledged.deleted {
            until(
                &format!("{node} to reject a deleted access key"),
                SETTLED,
                || async {
                    let (status, body) = call_as(&callers, &node, key).await?;
                    anyhow::ensure!(body.contains(REFUSED), "{status} {body}");
                    Ok(())
                },
            )
            .await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn acknowledged_access_key_changes_survive_leader_kills() -> anyhow::Result<()> {
    let cluster =
        TestCluster::start_with("access-keys", &[HOME, OTHER], 3, |plan| plan.http_tls = true).await?;
    drop(cluster.create_administrator_at_home(ACCOUNT).await?);
    let progress = Progress::default();
    let killing = async {
        let killed = kill_leaders(&cluster, &progress).await;
        progress.stop.store(true, Ordering::Relaxed);
        killed
    };
    let (acknowledged, killed) = tokio::join!(create_and_delete(&cluster, &progress), killing);
    let acknowledged = acknowledged?;
    killed?;
    verify(&cluster, &acknowledged).await?;
    same_state_hash(&cluster, HOME).await?;
    let (created, deleted, at_once) = (
        acknowledged.created.len(),
        acknowledged.deleted.len(),
        acknowledged.refused_at_once,
    );
    let summary = format!(
        "{created} created and {deleted} deleted on every node, {at_once} deletions checked immediately"
    );
    assert!(created > 0 && at_once > 0, "{summary}");
    figure("access keys, leaders killed", &summary);
    cluster.passed();
    Ok(())
}
