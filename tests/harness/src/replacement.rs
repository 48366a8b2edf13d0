//! Replaces nodes as docs/operations/recovery-steps.md describes: the old id is removed permanently, and a node with
//! a new id joins.

use crate::calls::SETTLED;
use crate::cluster::{Cluster, Endpoint};
use crate::continuous_backup::{region_store, use_region_store};
use crate::health::{enable_probes, has_probes};
use crate::names::NodeName;
use crate::packet_filter::start_node;
use crate::wait::until;
use kms_proto::admin::v1::{TransferLeaderRequest, TriggerSnapshotRequest};
use std::time::Duration;

const SETTLED_WITHIN: Duration = Duration::from_secs(60);
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(30);

/// Waits until the region's running nodes agree on a leader, and returns it.
///
/// # Errors
/// Fails on timeout.
pub async fn wait_for_leader(cluster: &Cluster, region: &str) -> anyhow::Result<NodeName> {
    until("a leader", SETTLED_WITHIN, || cluster.leader(region)).await
}

/// Waits until a node other than `node` leads its region, and returns it.
///
/// # Errors
/// Fails on timeout.
pub async fn leader_other_than(cluster: &Cluster, node: &NodeName) -> anyhow::Result<NodeName> {
    until("another leader", SETTLED_WITHIN, || async {
        let leader = cluster.leader(&node.region).await?;
        anyhow::ensure!(leader != *node, "{node} is still the leader");
        Ok(leader)
    })
    .await
}

/// Transfers leadership until `node` leads its region, and returns it.
///
/// # Errors
/// Fails on timeout.
pub async fn make_leader(cluster: &Cluster, node: &NodeName) -> anyhow::Result<NodeName> {
    until(&format!("{node} to lead"), SETTLED_WITHIN, || async {
        let leader = cluster.leader(&node.region).await?;
        if leader != *node {
            let request = TransferLeaderRequest {
                target_node_id: Some(node.id),
            };
            cluster.admin(&leader)?.transfer_leader(request).await?;
            anyhow::bail!("{leader} is still the leader");
        }
        Ok(leader)
    })
    .await
}

/// Creates and starts a node with a new id, without adding it to the Raft group.
///
/// # Errors
/// Fails if the node does not serve the admin API in time.
pub async fn start_new_node(cluster: &mut Cluster, region: &str) -> anyhow::Result<NodeName> {
    let newcomer = cluster.plan_node(region)?;
    if cluster.nodes().iter().any(|node| has_probes(cluster, node)) {
        enable_probes(cluster)?;
    }
    if region_store(cluster, region).exists() {
        use_region_store(cluster, &newcomer)?;
    }
    if crate::kmip::revocation_list(cluster).exists() {
        crate::kmip::enable(cluster, &newcomer)?;
    }
    crate::operators::follow_approvals(cluster, &newcomer)?;
    crate::failover::follow_stand_ins(cluster, &newcomer)?;
    start_node(cluster, &newcomer)?;
    until(
        &format!("{newcomer} to serve the admin API"),
        SETTLED_WITHIN,
        || cluster.status(&newcomer),
    )
    .await?;
    Ok(newcomer)
}

/// Runs `kmsctl region add-node` once and returns its output.
///
/// # Errors
/// Returns the error of `kmsctl`.
pub fn add_once(cluster: &Cluster, node: &NodeName) -> anyhow::Result<String> {
    let address = format!("{}=127.0.0.1:{}", node.id, cluster.port(node, Endpoint::Raft));
    cluster.kmsctl(&["--context", &node.region, "region", "add-node", &address])
}

/// Runs `kmsctl region remove-node` once and returns its output.
///
/// # Errors
/// Returns the error of `kmsctl`.
pub fn remove_once(cluster: &Cluster, node: &NodeName) -> anyhow::Result<String> {
    let id = node.id.to_string();
    cluster.kmsctl(&["--context", &node.region, "region", "remove-node", &id, "--yes"])
}

/// Adds a node, retrying on failure because other nodes may be crashing.
///
/// # Errors
/// Fails on timeout.
pub async fn add_node(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let adding = || async { add_once(cluster, node).map(drop) };
    until(&format!("{node} to be added"), SETTLED_WITHIN, adding).await
}

/// Removes a node, retrying on failure because other nodes may be crashing.
///
/// # Errors
/// Fails on timeout.
pub async fn remove_node(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    until(&format!("{node} to be removed"), SETTLED_WITHIN, || async {
        match remove_once(cluster, node) {
            // An earlier attempt may have succeeded even though it reported an error.
            Err(error) if error.to_string().contains("is not a member any more") => Ok(()),
            result => result.map(drop),
        }
    })
    .await
}

/// Kills a node, deletes its data, removes its id, and adds a new node that must catch up from a snapshot.
/// Returns the new node's name once it is a voter.
///
/// # Errors
/// Fails if any step fails.
pub async fn wipe_and_replace(cluster: &mut Cluster, victim: &NodeName) -> anyhow::Result<NodeName> {
    let region = victim.region.clone();
    cluster.kill(victim)?;
    std::fs::remove_dir_all(cluster.node(victim).data())?;
    leader_other_than(cluster, victim).await?;
    remove_once(cluster, victim)?;
    purge_logs(cluster, &region).await?;
    let newcomer = start_new_node(cluster, &region).await?;
    cluster.forget_node(victim)?;
    add_once(cluster, &newcomer)?;
    let members = until("its status", SETTLED_WITHIN, || cluster.status(&newcomer))
        .await?
        .members;
    let votes = members
        .iter()
        .any(|member| member.node_id == newcomer.id && member.voter);
    anyhow::ensure!(
        votes && members.len() == cluster.nodes_of(&region).len(),
        "{newcomer} was added, but reports the members {members:?}"
    );
    Ok(newcomer)
}

/// Purges the logs of all running nodes, so that a new node needs a snapshot whichever of them becomes
/// leader.
///
/// # Errors
/// Fails if a node does not purge its log in time.
pub async fn purge_logs(cluster: &Cluster, region: &str) -> anyhow::Result<()> {
    let nodes = cluster.nodes_of(region).into_iter();
    for node in nodes.filter(|node| cluster.node(node).running().is_some()) {
        until(&format!("{node} to purge its log"), SETTLED_WITHIN, || async {
            let mut request = tonic::Request::new(TriggerSnapshotRequest {});
            request.set_timeout(SNAPSHOT_WITHIN);
            let snapshot = cluster
                .admin(&node)?
                .trigger_snapshot(request)
                .await?
                .into_inner();
            anyhow::ensure!(
                snapshot.purged_index > 0,
                "the log was not purged, so a new node would not need a snapshot"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Makes `node` the leader.
pub async fn lead(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    until(&format!("{node} to lead"), SETTLED, || async {
        if cluster.leader(&node.region).await? == *node {
            return Ok(());
        }
        let id = node.id.to_string();
        cluster.kmsctl(&[
            "--context",
            &node.region,
            "region",
            "transfer-leader",
            "--to",
            &id,
        ])?;
        anyhow::bail!("another node is still the leader")
    })
    .await
}
