//! The regions with their nodes and links, for a caller that draws them.

use kms_proto::admin::v1::{PeerHealth, RegionStatusResponse};

use crate::Observations;
use crate::standing::LinkState;
use crate::topology::Topology;

/// The nodes of one region, and its view of its peers.
#[derive(Clone, Debug)]
pub struct RegionLayout<'a> {
    /// The context to use for operator commands in the region.
    pub context: Option<&'a str>,
    /// Whether the region has quorum, as seen by the observer or by any peer, or is below the floor.
    pub is_up: bool,
    /// Whether the region is running, but needs an upgrade before this release can work with it.
    pub is_below_floor: bool,
    /// Whether the council has declared the region lost, and it has not returned.
    pub is_failed_over: bool,
    /// The nodes that responded, ordered by id.
    pub nodes: Vec<&'a RegionStatusResponse>,
    /// The ids of those nodes that were not checked, because they or the region need an upgrade.
    pub unchecked_node_ids: Vec<u64>,
    /// The leader, or else the bootstrapped node with the newest state.
    pub best_node: Option<&'a RegionStatusResponse>,
    /// The endpoints that did not respond, each with the reason.
    pub failures: Vec<(&'a str, String)>,
    /// The paired regions, each with the state of the heartbeats to it.
    pub links: Vec<(PeerHealth, LinkState)>,
}

/// Returns one layout for each of the regions that [`diagnose`](crate::diagnose) reports, in the same order.
pub fn layout(observations: &Observations) -> Vec<RegionLayout<'_>> {
    let topology = Topology::new(observations);
    let layouts = topology.regions.iter().map(|region| {
        let links = region.peers().filter_map(|peer| region.link_to(&peer.region));
        let mut nodes = Vec::from_iter(region.responses());
        nodes.sort_by_key(|node| node.node_id);

        RegionLayout {
            context: region.operator_context(),
            is_up: topology.is_up(region),
            is_below_floor: topology.is_below_floor(region),
            is_failed_over: topology.is_failed_over(region),
            nodes,
            unchecked_node_ids: region.unchecked_nodes.iter().map(|node| node.node_id).collect(),
            best_node: region.best_node(),
            failures: region.failures.clone(),
            links: links.map(|link| (link.peer.clone(), link.state)).collect(),
        }
    });
    layouts.collect()
}
