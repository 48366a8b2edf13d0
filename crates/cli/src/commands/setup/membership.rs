//! The step that adds, moves and removes nodes until a region's Raft membership matches the topology.
//!
//! A removal is permanent and the topology may be outdated, so the step needs confirmation. In a script without
//! `--yes`, it only warns.

use std::time::Duration;

use kms_proto::admin::v1::{AddNodeRequest, Member, RemoveNodeRequest, SetNodeAddressRequest};
use kms_setup::topology::{Listener, Node};

use super::differences;
use super::installation::{Installation, ready_if};
use super::report::{Report, Step};
use super::survey::{LiveRegion, NodeStatus, Region, query_nodes};
use crate::actions::audit::copying::TrailCopy;
use crate::comparison::{Call, Change};
use crate::confirm::{confirm, is_interactive};
use crate::connection::Repeat;
use crate::failure::Failure;
use crate::output::{self, notices};
use crate::sites::peers::CALL_TIMEOUT;

/// The time limit of a membership change. A node gives up after 50 s without progress.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the members that the most up-to-date node knows.
pub(super) fn members(nodes: &[NodeStatus]) -> &[Member] {
    let newest = nodes.iter().max_by_key(|(_, status)| status.applied_index);
    newest.map_or(&[][..], |(_, status)| status.members.as_slice())
}

/// Returns the changes in the order in which to make them.
fn plan(installation: &Installation, region: &Region, nodes: &[NodeStatus]) -> Vec<Change> {
    let changes = differences::calls(installation, region, nodes)
        .into_iter()
        .filter_map(|call| match call {
            Call::Membership(change) => Some(change),
            _ => None,
        });
    changes.collect()
}

/// Changes the membership of a bootstrapped region, and then reads the region's state again.
pub(super) async fn reconcile(
    installation: &Installation,
    region: &mut Region,
    yes: bool,
    report: &mut Report,
) -> Result<(), Failure> {
    let changes = plan(installation, region, &region.nodes);
    if region.live.is_none() || changes.is_empty() {
        return Ok(());
    }
    let name = region.name.clone();
    let summary = changes
        .iter()
        .map(Change::to_string)
        .collect::<Vec<_>>()
        .join(", then ");
    if !yes && !is_interactive(yes) {
        report.warn(format!(
            "the membership of {name} was not changed. Pass --yes to {summary}."
        ));
        return Ok(());
    }
    confirm(&format!("In {name}, this will {summary}."), yes)?;

    let listed: Vec<Node> = region.nodes.iter().map(|(node, _)| node.clone()).collect();
    for change in changes {
        let admins = member_nodes(installation, &name, &listed).await?;
        let message = match change {
            Change::Add(node) => {
                let id = node.node_id;
                let admin = installation.connect(&name, &admins, CHANGE_TIMEOUT)?;
                let request = AddNodeRequest { node: Some(node) };
                let attempt = async || {
                    admin
                        .call_with_progress(request.clone(), output::print_stderr)
                        .await
                };
                installation
                    .retry(&format!("node {id} to join {name}"), attempt)
                    .await?;
                format!("added node {id} to {name}")
            }
            Change::Move(node) => {
                let id = node.node_id;
                let message = format!("moved node {id} of {name} to {}", node.raft_address);
                let admin = installation.connect(&name, &admins, CHANGE_TIMEOUT)?;
                let request = SetNodeAddressRequest { node: Some(node) };
                let attempt = async || admin.call_with(Repeat::Unsafe, request.clone()).await;
                installation
                    .retry(&format!("{name} to reach node {id} at its new address"), attempt)
                    .await?;
                message
            }
            Change::Remove(node_id) => {
                let copy = TrailCopy::start(
                    installation.connect(&name, &admins, CALL_TIMEOUT)?,
                    node_id,
                    &mut notices::printer(),
                )
                .await?;
                remove(installation, &name, &admins, &listed, node_id).await?;
                match copy {
                    Some(copy) => copy.finish(&mut notices::printer()).await,
                    None => report.warn(format!(
                        "the audit trail of node {node_id} in {name} was not copied. If it is lost, run: kmsctl \
                         --context {name} audit acknowledge-loss {node_id} --reason TEXT"
                    )),
                }
                format!("removed node {node_id} from {name}")
            }
        };
        report.done(Step::Membership, &message)?;
    }

    let attempt = async || {
        let nodes = query_nodes(installation, &listed).await?;
        ready_if(plan(installation, region, &nodes).is_empty(), || {
            "its nodes report other members".to_owned()
        })?;
        Ok(nodes)
    };
    region.nodes = installation
        .retry(&format!("{name} to match the topology"), attempt)
        .await?;
    region.live = Some(LiveRegion::read(installation, region).await?);
    Ok(())
}

/// Returns the current members. Those that the topology no longer lists come last: one of them may be the
/// leader, but they are more often down.
async fn member_nodes(
    installation: &Installation,
    region: &str,
    listed: &[Node],
) -> Result<Vec<Node>, Failure> {
    let attempt = async || query_nodes(installation, listed).await;
    let statuses = installation
        .retry(&format!("the nodes of {region} to respond"), attempt)
        .await?;
    let mut nodes = Vec::new();
    let mut unlisted: Vec<Node> = Vec::new();
    for member in members(&statuses) {
        match listed.iter().find(|node| node.id == member.node_id) {
            Some(node) => nodes.push(node.clone()),
            None => unlisted.extend(installation.topology.former_node(
                region,
                member.node_id,
                &member.raft_address,
            )),
        }
    }
    // A new node may have taken a former one's address.
    unlisted.retain(|former| {
        listed
            .iter()
            .all(|node| node.url(Listener::Admin) != former.url(Listener::Admin))
    });
    Ok([nodes, unlisted].concat())
}

async fn remove(
    installation: &Installation,
    region: &str,
    admins: &[Node],
    listed: &[Node],
    node_id: u64,
) -> Result<(), Failure> {
    let admin = installation.connect(region, admins, CHANGE_TIMEOUT)?;
    let attempt = async || {
        let result = admin
            .call_with(
                Repeat::Unsafe,
                RemoveNodeRequest {
                    node_id,
                    store_id: None,
                },
            )
            .await;
        let Err(failure) = result else {
            return Ok(());
        };
        // An earlier attempt may have succeeded without a response.
        let statuses = query_nodes(installation, listed).await?;
        if members(&statuses).iter().any(|member| member.node_id == node_id) {
            return Err(failure);
        }
        Ok(())
    };
    installation
        .retry(&format!("node {node_id} to leave {region}"), attempt)
        .await
}
