//! Replacing nodes, as OPERATIONS says: an id is removed for good, and a node with a new id takes its place.

use crate::cluster::{Cluster, Endpoint};
use crate::names::NodeName;
use crate::wait::until;
use kms_proto::admin::v1::TriggerSnapshotRequest;
use std::time::Duration;

const SETTLED_WITHIN: Duration = Duration::from_secs(60);
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(30);

/// The member of a region that leads, once its running nodes agree on one.
///
/// # Errors
/// When there is none in time.
pub async fn wait_for_leader(cluster: &Cluster, region: &str) -> anyhow::Result<NodeName> {
    until("a leader", SETTLED_WITHIN, || cluster.leader(region)).await
}

/// Some member of the region other than `node` that leads.
///
/// # Errors
/// When there is none in time.
pub async fn leader_other_than(cluster: &Cluster, node: &NodeName) -> anyhow::Result<NodeName> {
    until("another leader", SETTLED_WITHIN, || async {
        let leader = cluster.leader(&node.region).await?;
        anyhow::ensure!(leader != *node, "{node} is still the leader");
        Ok(leader)
    })
    .await
}

/// Makes and starts a node with a new id, which is no member yet.
///
/// # Errors
/// When it does not answer operators in time.
pub async fn start_newcomer(cluster: &mut Cluster, region: &str) -> anyhow::Result<NodeName> {
    let newcomer = cluster.plan_node(region)?;
    cluster.start(&newcomer)?;
    until(
        &format!("{newcomer} to serve the admin API"),
        SETTLED_WITHIN,
        || cluster.status(&newcomer),
    )
    .await?;
    Ok(newcomer)
}

/// Has an operator add a node, and gives what he is told.
///
/// # Errors
/// What `kmsctl` says.
pub fn add_once(cluster: &Cluster, node: &NodeName) -> anyhow::Result<String> {
    let address = format!("{}=127.0.0.1:{}", node.id, cluster.port(node, Endpoint::Raft));
    cluster.kmsctl(&["--context", &node.region, "region", "add-node", &address])
}

/// The same for removing one.
///
/// # Errors
/// What `kmsctl` says.
pub fn remove_once(cluster: &Cluster, node: &NodeName) -> anyhow::Result<String> {
    let id = node.id.to_string();
    cluster.kmsctl(&["--context", &node.region, "region", "remove-node", &id, "--yes"])
}

/// Adds a node, as often as it takes while other nodes die.
///
/// # Errors
/// When it is not added in time.
pub async fn add_node(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    let adding = || async { add_once(cluster, node).map(drop) };
    until(&format!("{node} to be added"), SETTLED_WITHIN, adding).await
}

/// Removes a node, as often as it takes while other nodes die.
///
/// # Errors
/// When it is a member still after some time.
pub async fn remove_node(cluster: &Cluster, node: &NodeName) -> anyhow::Result<()> {
    until(&format!("{node} to be removed"), SETTLED_WITHIN, || async {
        match remove_once(cluster, node) {
            // An earlier try may have gone further than its answer.
            Err(error) if error.to_string().contains("is not a member any more") => Ok(()),
            result => result.map(drop),
        }
    })
    .await
}

/// Kills a node, empties its disk, removes its id, and brings up a node with a new id in its place, which can catch up
/// by a snapshot only. Gives the newcomer's name once it votes.
///
/// # Errors
/// When a step fails.
pub async fn wipe_and_replace(cluster: &mut Cluster, victim: &NodeName) -> anyhow::Result<NodeName> {
    let region = victim.region.clone();
    cluster.kill(victim)?;
    std::fs::remove_dir_all(cluster.node(victim).data())?;
    leader_other_than(cluster, victim).await?;
    remove_once(cluster, victim)?;
    purge_logs(cluster, &region).await?;
    let newcomer = start_newcomer(cluster, &region).await?;
    cluster.forget_node(victim)?;
    add_once(cluster, &newcomer)?;
    let members = cluster.status(&newcomer).await?.members;
    let votes = members
        .iter()
        .any(|member| member.node_id == newcomer.id && member.voter);
    anyhow::ensure!(
        votes && members.len() == cluster.nodes_of(&region).len(),
        "{newcomer} was added, but reports the members {members:?}"
    );
    Ok(newcomer)
}

/// Purged logs leave a newcomer nothing but a snapshot: those of all running nodes, for any of them may come to feed it.
///
/// # Errors
/// When a node keeps its log.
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
