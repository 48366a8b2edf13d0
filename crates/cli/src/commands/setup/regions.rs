//! The steps that bootstrap the regions and pair them with each other.

use std::collections::BTreeSet;

use kms_proto::admin::v1::{BootstrapRequest, CheckApprovalRequest, NodeAddress, PairRegionRequest};
use kms_setup::record::RegionRecord;
use kms_setup::topology::{Listener, Node};

use super::installation::{Installation, ready_if};
use super::report::{Report, Step};
use super::survey::{CALL_TIMEOUT, LiveRegion, NodeStatus, Region, query_nodes};
use crate::actions::approvals;
use crate::connection::Repeat;
use crate::exit_code::ExitCode;
use crate::failure::Failure;

/// Bootstraps the region if it is new, waits until its members serve, and records its incarnation.
pub(super) async fn bootstrap(
    installation: &Installation,
    region: &mut Region,
    report: &mut Report,
) -> Result<(), Failure> {
    let name = region.name.clone();
    let serving = if region.live.is_some() {
        report.skipped(Step::Bootstrap, &format!("{name} is already bootstrapped"))?;
        listed_members(region)
    } else {
        create(installation, region).await?;
        report.done(Step::Bootstrap, &format!("bootstrapped {name}"))?;
        region.nodes.iter().map(|(node, _)| node.clone()).collect()
    };

    region.nodes = wait_until_serving(installation, &name, &serving).await?;

    if region.live.is_none() {
        region.live = Some(LiveRegion::read(installation, region).await?);
    }
    let incarnation = Some(region.live()?.identity.incarnation.clone());
    region.update_record(installation, |record| {
        if record.incarnation != incarnation {
            *record = RegionRecord {
                incarnation,
                must_require_backup: record.must_require_backup,
                seals: record.seals.take(),
                ..RegionRecord::default()
            };
        }
    })
}

/// Records the disks of a new region, and then bootstraps it on them.
async fn create(installation: &Installation, region: &mut Region) -> Result<(), Failure> {
    let stores = region.stores();
    let topology = &installation.topology;
    let has_backups = topology.backup_of(&region.name).is_some();
    region.update_record(installation, |record| {
        record.bootstrap_stores = stores;
        record.seals.get_or_insert_default();
        record.must_require_backup = has_backups && !topology.is_development();
    })?;

    let result = send_bootstrap(installation, region).await;
    if let Err(failure) = &result
        && matches!(failure.exit_code(), ExitCode::Refused | ExitCode::Conflict)
    {
        // The region was not created, so the operator may empty the disks while fixing the cause.
        region.update_record(installation, |record| record.bootstrap_stores.clear())?;
    }
    result
}

/// Waits until these nodes of the region `name` have its log and serve requests.
pub(super) async fn wait_until_serving(
    installation: &Installation,
    name: &str,
    nodes: &[Node],
) -> Result<Vec<NodeStatus>, Failure> {
    let goal = format!("the nodes of {name} to serve");
    let statuses = installation.retry(&goal, async || {
        let statuses = query_nodes(installation, nodes).await?;
        let members = super::membership::members(&statuses);
        for (node, status) in &statuses {
            // A node that has moved may not serve until its region knows the new address.
            let address = node.address(Listener::Raft);
            if members
                .iter()
                .any(|member| member.node_id == node.id && member.raft_address != address)
            {
                continue;
            }

            let reason = status.not_serving_reason.as_deref();
            ready_if(reason.is_none() && !status.incarnation.is_empty(), || {
                format!(
                    "{node}: {}",
                    reason.unwrap_or("it has not received the region's log")
                )
            })?;
        }
        Ok(statuses)
    });
    statuses.await
}

async fn send_bootstrap(installation: &Installation, region: &Region) -> Result<(), Failure> {
    // Pinning the store ids restricts the bootstrap to the disks that the guards have checked.
    let members = region.nodes.iter().map(|(node, status)| NodeAddress {
        node_id: node.id,
        raft_address: node.address(Listener::Raft),
        store_id: Some(status.store_id.clone()),
    });
    let request = BootstrapRequest {
        region: region.name.clone(),
        members: members.collect(),
    };

    // An interrupted bootstrap must be resumed on a node that has already joined the Raft group.
    let target = region
        .nodes
        .iter()
        .min_by_key(|(_, status)| status.members.is_empty());
    let target: Vec<Node> = target.map(|(node, _)| node.clone()).into_iter().collect();
    let admin = installation.connect(&region.name, &target, CALL_TIMEOUT)?;

    let goal = format!("the bootstrap of {}", region.name);
    let attempt = async || {
        let Err(failure) = admin.call_with(Repeat::Unsafe, request.clone()).await else {
            return Ok(());
        };
        // An earlier attempt may have succeeded without a response.
        let statuses = query_nodes(installation, &target).await?;
        if statuses.iter().any(|(_, status)| !status.incarnation.is_empty()) {
            Ok(())
        } else {
            Err(failure)
        }
    };
    installation.retry(&goal, attempt).await
}

/// Returns the topology's nodes that are Raft members, with the disk on which they joined.
pub(super) fn listed_members(region: &Region) -> Vec<Node> {
    let members = super::membership::members(&region.nodes);
    let mut nodes = Vec::new();
    for (node, status) in &region.nodes {
        if members
            .iter()
            .any(|member| member.node_id == node.id && member.store_id == status.store_id)
        {
            nodes.push(node.clone());
        }
    }
    nodes
}

/// Pins every region in every other region. Existing pins are left as they are.
///
/// No fingerprint prompt is needed: each identity is fetched over mutual TLS from the address in the
/// topology, and the installation's own admin CA authenticates that node.
pub(super) async fn pair(
    installation: &Installation,
    regions: &mut [Region],
    report: &mut Report,
) -> Result<(), Failure> {
    for region in regions.iter() {
        super::guards::check_witness(installation, region)?;
    }
    check_approvals(installation, regions).await?;

    for first in 0..regions.len() {
        for second in first + 1..regions.len() {
            let mut changed = false;
            for (here, there) in [(first, second), (second, first)] {
                let peer = regions[there].live()?;
                changed |= pin(installation, regions[here].live()?, peer, report).await?;
                let name = peer.identity.name.clone();
                let incarnation = peer.identity.incarnation.clone();
                regions[here].update_record(installation, |record| {
                    record.peers.insert(name, incarnation);
                })?;
            }

            let names = format!("{} and {}", regions[first].name, regions[second].name);
            if changed {
                report.done(Step::Pair, &format!("connected {names}"))?;
            } else {
                report.skipped(Step::Pair, &format!("{names} are already connected"))?;
            }
        }
    }
    Ok(())
}

/// Requests the approvals of all missing pins together, so that a second operator is needed only once.
async fn check_approvals(installation: &Installation, regions: &[Region]) -> Result<(), Failure> {
    let mut calls = Vec::new();
    for region in regions {
        let live = region.live()?;
        for peer in regions {
            if peer.name != region.name && live.pin_of(&peer.name).is_none() {
                let request = CheckApprovalRequest {
                    pair_region: Some(pair_request(peer.live()?)),
                    ..CheckApprovalRequest::default()
                };
                calls.push((&live.admin, request));
            }
        }
    }
    let attempt = async || approvals::check_all(calls.clone()).await;
    installation
        .retry("the regions to check for approvals", attempt)
        .await
}

fn pair_request(peer: &LiveRegion) -> PairRegionRequest {
    PairRegionRequest {
        identity: Some(peer.identity.clone()),
        endpoints: peer.endpoints.clone(),
        pinned_only: false,
    }
}

/// Pins `peer` in `region` unless it is pinned already. Returns whether it added the pin.
async fn pin(
    installation: &Installation,
    region: &LiveRegion,
    peer: &LiveRegion,
    report: &mut Report,
) -> Result<bool, Failure> {
    let name = &region.identity.name;
    let peer_name = &peer.identity.name;
    if let Some((_, endpoints)) = region.pin_of(peer_name) {
        let follows_published = region.pairs.iter().any(|pair| {
            let is_peer = pair
                .identity
                .as_ref()
                .is_some_and(|pinned| pinned.name == *peer_name);
            is_peer && !pair.published_endpoints.is_empty()
        });
        if !follows_published && without_scheme(endpoints) != without_scheme(&peer.endpoints) {
            report.warn(format!(
                "{name} has pinned other endpoints than {peer_name} now advertises. To update them, run: kmsctl \
                 --context {name} region pair --with {peer_name}"
            ));
        }
        return Ok(false);
    }
    let request = pair_request(peer);
    let attempt = async || region.admin.call(request.clone()).await;
    installation
        .retry(&format!("{name} to pair with {peer_name}"), attempt)
        .await?;
    Ok(true)
}

fn without_scheme(endpoints: &[String]) -> BTreeSet<&str> {
    endpoints
        .iter()
        .map(|endpoint| endpoint.trim_start_matches("https://"))
        .collect()
}
