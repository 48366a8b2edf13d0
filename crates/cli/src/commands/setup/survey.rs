//! Reads the current state of every node and region. Nothing here changes the installation.
//!
//! Every node must respond. A silent node might hold the only remaining copy of its region, or belong to the
//! only peer that remembers a lost region.

use std::time::Duration;

use futures_util::future::join_all;
use kms_proto::admin::v1::{
    Council, GetRegionIdentityRequest, GetRegionIdentityResponse, ListRegionPairsRequest, RegionIdentity,
    RegionPair, RegionStatusResponse,
};
use kms_setup::record::RegionRecord;
use kms_setup::topology::{Listener, Node};

use super::installation::{Installation, ready_if};
use super::{file_error, guards, seals};
use crate::actions::council::get_council;
use crate::connection::Connection;
use crate::exit_code::ExitCode;
use crate::failure::{Failure, usage};
use crate::floor::require_release;
use crate::node_status::is_leader;
use crate::sites::nodes::query_node;

/// The time limit of one status query.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

/// The time limit of other calls. A node waits up to 15 s for the council's votes.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(20);

/// A node and the status that it reported.
pub(super) type NodeStatus = (Node, RegionStatusResponse);

/// A region of the topology.
pub(super) struct Region {
    pub(super) name: String,
    pub(super) nodes: Vec<NodeStatus>,
    pub(super) record: RegionRecord,
    /// `None` until the region is bootstrapped.
    pub(super) live: Option<LiveRegion>,
}

/// The state of a bootstrapped region.
pub(super) struct LiveRegion {
    /// Connects to the nodes that hold the region's state.
    pub(super) admin: Connection,
    pub(super) identity: RegionIdentity,
    /// The `HOST:PORT` of its replication listeners.
    pub(super) endpoints: Vec<String>,
    pub(super) pairs: Vec<RegionPair>,
    pub(super) council: Council,
}

impl Region {
    pub(super) fn live(&self) -> Result<&LiveRegion, Failure> {
        self.live.as_ref().ok_or(Failure::Incomplete("Incarnation"))
    }

    /// Returns the store ids of the nodes' disks.
    pub(super) fn stores(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|(_, status)| status.store_id.clone())
            .collect()
    }

    /// Applies `change` to the region's record, and saves the record if it differs.
    pub(super) fn update_record(
        &mut self,
        installation: &Installation,
        change: impl FnOnce(&mut RegionRecord),
    ) -> Result<(), Failure> {
        let before = self.record.clone();
        change(&mut self.record);
        if self.record == before {
            return Ok(());
        }
        self.record
            .write(&installation.out, &self.name)
            .map_err(file_error)
    }
}

impl LiveRegion {
    /// Reads the region's identity, pairs and council. This needs a quorum.
    pub(super) async fn read(installation: &Installation, region: &Region) -> Result<Self, Failure> {
        let members = region
            .nodes
            .iter()
            .filter(|(_, status)| !status.incarnation.is_empty());
        let admin = installation.connect(&region.name, members.map(|(node, _)| node), CALL_TIMEOUT)?;
        let goal = format!("{} to have a quorum (docs/runbooks/recover.md)", region.name);
        let read = installation.retry(&goal, async || {
            let identity = admin.call(GetRegionIdentityRequest {}).await?;
            let pairs = admin.call(ListRegionPairsRequest {}).await?;
            Ok((identity, pairs.pairs, read_council(&admin).await?))
        });
        let (GetRegionIdentityResponse { identity, endpoints }, pairs, council) = read.await?;
        let identity = identity.ok_or(Failure::Incomplete("Identity"))?;
        Ok(Self {
            admin,
            identity,
            endpoints,
            pairs,
            council,
        })
    }

    /// Returns the identity and endpoints that this region has pinned for `peer`.
    pub(super) fn pin_of(&self, peer: &str) -> Option<(&RegionIdentity, &[String])> {
        self.pins().find(|(identity, _)| identity.name == peer)
    }

    pub(super) fn pins(&self) -> impl Iterator<Item = (&RegionIdentity, &[String])> {
        self.pairs
            .iter()
            .filter_map(|pair| Some((pair.identity.as_ref()?, pair.endpoints.as_slice())))
    }
}

pub(super) async fn read_council(admin: &Connection) -> Result<Council, Failure> {
    Ok(get_council(admin).await?.unwrap_or_default())
}

/// Waits until every node responds, and returns the state of each region in order of name.
pub(super) async fn survey(installation: &Installation) -> Result<Vec<Region>, Failure> {
    let nodes = installation.topology.nodes().map_err(usage)?;
    let statuses = installation.retry("all nodes to be ready", async || {
        let statuses = query_nodes(installation, &nodes).await?;
        seals::require_unsealed(installation, &statuses)?;
        for region in statuses.chunk_by(|a, b| a.0.region == b.0.region) {
            ready_if(is_state_known(region), || {
                format!(
                    "{} has Raft members, but has not elected a leader",
                    region[0].0.region
                )
            })?;
        }
        Ok(statuses)
    });
    let statuses = statuses.await?;

    let mut regions = Vec::new();
    for nodes in statuses.chunk_by(|a, b| a.0.region == b.0.region) {
        let name = nodes[0].0.region.clone();
        let record = RegionRecord::read(&installation.out, &name).map_err(usage)?;
        let mut region = Region {
            name,
            nodes: nodes.to_vec(),
            record,
            live: None,
        };

        guards::check_nodes(installation, &region)?;
        if nodes.iter().any(|(_, status)| !status.incarnation.is_empty()) {
            region.live = Some(LiveRegion::read(installation, &region).await?);
        }
        regions.push(region);
    }
    Ok(regions)
}

/// Returns whether the statuses show if the region is bootstrapped. A Raft group without an incarnation is
/// either still applying its log, or was interrupted during bootstrap. Only a current leader can tell.
fn is_state_known(nodes: &[NodeStatus]) -> bool {
    let mut statuses = nodes.iter().map(|(_, status)| status);
    statuses.clone().all(|status| status.members.is_empty())
        || statuses.any(|status| {
            !status.incarnation.is_empty()
                || (is_leader(status) && status.applied_index == status.last_log_index)
        })
}

/// Queries the nodes in parallel. The failure lists every node that did not respond.
pub(super) async fn query_nodes(
    installation: &Installation,
    nodes: &[Node],
) -> Result<Vec<NodeStatus>, Failure> {
    let mut queries = Vec::new();
    for node in nodes {
        let admin = installation.connect(&node.region, [node], STATUS_TIMEOUT)?;
        queries.push(async move { query_node(&admin).await });
    }
    let results = join_all(queries).await;

    let mut statuses = Vec::new();
    let mut unreachable = Vec::new();
    for (node, result) in nodes.iter().zip(results) {
        match result {
            Ok(status) => {
                require_release(&status)?;
                statuses.push((node.clone(), status));
            }
            Err(failure) if failure.exit_code() != ExitCode::Unavailable => return Err(failure),
            Err(Failure::Unreachable { attempts, .. }) => {
                unreachable.push(format!("{node} is unreachable at {}", attempts.concat().trim()));
            }
            Err(failure) => {
                unreachable.push(format!(
                    "{node} is unreachable at {}: {failure}",
                    node.url(Listener::Admin)
                ));
            }
        }
    }

    ready_if(unreachable.is_empty(), || unreachable.join("\n"))?;
    Ok(statuses)
}
