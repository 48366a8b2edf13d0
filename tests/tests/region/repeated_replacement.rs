//! Repeatedly replaces every node of a region under load, killing a node at a different step each time. The
//! new node is added before the old one is removed, so the region can always tolerate the loss of one node.

use anyhow::Context;
use kms_harness::calls::{same_state_hash, status};
use kms_harness::cluster::Cluster;
use kms_harness::ledger::{Ledger, Writers, count, verify};
use kms_harness::names::NodeName;
use kms_harness::replacement::{
    add_node, add_once, purge_logs, remove_node, remove_once, start_new_node, wait_for_leader,
};
use kms_harness::summary::figure;
use kms_harness::test_cluster::{TestCluster, rounds};
use std::time::{Duration, Instant};

const REGION: &str = "us-east-1";

/// Delay between the start of a step and the kill that interrupts it.
const KILL_DELAY: Duration = Duration::from_millis(150);

/// Which node is killed during a replacement, and when.
#[derive(Debug, Clone, Copy)]
enum Kill {
    /// The leader, before the replacement starts.
    LeaderBefore,
    /// The leader, while the new node is added.
    LeaderWhileAdding,
    /// The new node, while it is added.
    NewcomerWhileAdding,
    /// Another old node, between the addition and the removal.
    OtherBetween,
    /// The leader, while the old node is removed.
    LeaderWhileRemoving,
}

const KILLS: [Kill; 5] = [
    Kill::LeaderWhileAdding,
    Kill::OtherBetween,
    Kill::LeaderWhileRemoving,
    Kill::NewcomerWhileAdding,
    Kill::LeaderBefore,
];

/// Starts `step`, and kills `victim` while it runs.
async fn kill_during<T: Send + 'static>(
    cluster: &Cluster,
    victim: &NodeName,
    step: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<()> {
    let doing = tokio::task::spawn_blocking(step);
    tokio::time::sleep(KILL_DELAY).await;
    cluster.kill(victim)?;
    // The caller repeats the step whatever its outcome.
    let _ = doing.await?;
    Ok(())
}

/// Checks, without retrying, that the new node is a voter that has caught up and serves requests.
async fn is_full_member(cluster: &Cluster, newcomer: &NodeName, log_before: u64) -> anyhow::Result<()> {
    let own = status(cluster, newcomer).await?;
    let votes = own
        .members
        .iter()
        .any(|member| member.node_id == newcomer.id && member.voter);
    anyhow::ensure!(
        votes,
        "{newcomer} does not list itself as a voter: {:?}",
        own.members
    );
    anyhow::ensure!(
        own.applied_index >= log_before,
        "{newcomer} has applied {} of the {log_before} entries that preceded it",
        own.applied_index
    );
    cluster
        .answers(newcomer)
        .await
        .with_context(|| format!("{newcomer} answers callers"))
}

/// Replaces `old` with a new node, and kills a node at the step that `kill` selects.
async fn replace(
    cluster: &mut Cluster,
    writers: &mut Writers,
    old: &NodeName,
    kill: Kill,
) -> anyhow::Result<NodeName> {
    let newcomer = start_new_node(cluster, REGION).await?;
    let leader = wait_for_leader(cluster, REGION).await?;
    let log_before = status(cluster, &leader).await?.last_log_index;
    let mut killed = None;
    match kill {
        Kill::LeaderBefore => {
            cluster.kill(&leader)?;
            killed = Some(leader);
        }
        Kill::LeaderWhileAdding | Kill::NewcomerWhileAdding => {
            let victim = match kill {
                Kill::NewcomerWhileAdding => newcomer.clone(),
                _ => leader,
            };
            let (handle, new) = (cluster.clone(), newcomer.clone());
            kill_during(cluster, &victim, move || add_once(&handle, &new)).await?;
            if victim == newcomer {
                cluster.start(&victim)?;
            } else {
                killed = Some(victim);
            }
        }
        Kill::OtherBetween | Kill::LeaderWhileRemoving => {}
    }
    add_node(cluster, &newcomer).await?;
    is_full_member(cluster, &newcomer, log_before).await?;
    match kill {
        Kill::OtherBetween => {
            let nodes = cluster.nodes_of(REGION);
            let other = nodes.iter().find(|node| *node != old && **node != newcomer);
            let other = other.context("there are four nodes")?;
            cluster.kill(other)?;
            killed = Some(other.clone());
        }
        Kill::LeaderWhileRemoving => {
            let leader = wait_for_leader(cluster, REGION).await?;
            let (handle, gone) = (cluster.clone(), old.clone());
            kill_during(cluster, &leader, move || remove_once(&handle, &gone)).await?;
            killed = Some(leader);
        }
        _ => {}
    }
    remove_node(cluster, old).await?;
    if cluster.node(old).running().is_some() {
        cluster.kill(old)?;
    }
    cluster.forget_node(old)?;
    // The region has a quorum even before the killed node returns.
    writers.complete_rounds(5).await?;
    if let Some(killed) = killed.filter(|killed| killed != old) {
        cluster.start(&killed)?;
    }
    cluster.region_ready(REGION).await?;
    Ok(newcomer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long tier"]
async fn region_survives_repeated_node_replacement_with_kills() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start("generations", &[REGION], 3).await?;
    let mut acknowledged: Vec<Ledger> = Vec::new();
    let mut kills = KILLS.iter().cycle();
    let began = Instant::now();
    let mut replaced = 0;
    // The first generation catches up from the full log. Later generations need snapshots.
    for generation in 0..rounds(2, 5) {
        for old in cluster.nodes_of(REGION) {
            if generation > 0 {
                purge_logs(&cluster, REGION).await?;
            }
            let kill = *kills.next().context("the list has no end")?;
            let mut writers = Writers::start(&cluster, REGION, 2).await?;
            let newcomer = replace(&mut cluster, &mut writers, &old, kill)
                .await
                .with_context(|| format!("generation {generation}, {old}, {kill:?}"))?;
            acknowledged.extend(writers.stop().await?);
            if generation > 0 {
                let snapshot = status(&cluster, &newcomer).await?.snapshot_index;
                anyhow::ensure!(snapshot > 0, "{newcomer} did not get a snapshot");
            }
            replaced += 1;
        }
    }
    for node in cluster.nodes_of(REGION) {
        verify(&cluster, &node, &acknowledged).await?;
    }
    let (index, _) = same_state_hash(&cluster, REGION).await?;
    figure(
        "generations",
        &format!(
            "{replaced} nodes replaced in {} s, {index} log entries, {} acknowledged writes kept",
            began.elapsed().as_secs(),
            count(&acknowledged),
        ),
    );
    cluster.passed();
    Ok(())
}
