//! The steps that give a region its data and its members.

use kms_proto::admin::v1::{Member, RegionStatusResponse};

use super::{Action, Decision, RegionPlan};
use crate::rules::{is_sealed, silent_members};
use crate::text::nodes;

/// A member that responded to its leader this recently is running somewhere.
const ALIVE_WITHIN_MS: u64 = 2_000;

/// Whether a node is known to have an empty data folder.
pub fn has_no_data(node: &RegionStatusResponse) -> bool {
    if is_sealed(node) {
        !node.is_formatted
    } else {
        node.members.is_empty() && node.incarnation.is_empty()
    }
}

impl<'a> RegionPlan<'_, 'a> {
    pub(super) fn unseal(&mut self) {
        let region = self.region;
        let sealed = region
            .nodes
            .iter()
            .filter(|node| is_sealed(node) && !has_no_data(node));
        let ids: Vec<u64> = sealed.map(|node| node.node_id).collect();
        if !ids.is_empty() {
            self.add(
                Action::Unseal,
                None,
                format!("Unseal {} of {}.", nodes(&ids), region.name),
            );
        }
    }

    /// Plans to give the region new data, if its own is lost or outdated. Returns whether it has.
    pub(super) fn replace_data(&mut self) -> bool {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        let Some(first) = self.node_to_restore_on() else {
            return false;
        };

        // The other sites would not reach a site whose real nodes are gone, so this context leads to some other nodes.
        if !self.is_rolled_back() && topology.is_reached_as_paired(region) {
            return false;
        }

        if topology.is_witness(region) {
            self.create_witness();
            return true;
        }

        let node_id = first.node_id;
        let source = if has_no_data(first) {
            "its backup store"
        } else {
            "that node's disk or its backup store, whichever is newer"
        };
        let description = format!("Restore {name} on node {node_id}, from {source}.");
        self.add(
            Action::Restore { node_id },
            Some(Decision::DisksAreGone),
            description,
        );
        true
    }

    pub(super) fn create_witness(&mut self) {
        let description = format!("Create the witness {} again.", self.region.name);
        self.add(Action::CreateWitness, Some(Decision::DisksAreGone), description);
    }

    fn is_rolled_back(&self) -> bool {
        self.region.fence_cause() == Some("ROLLED_BACK")
    }

    /// Chooses the node with the newest log, if the region's disks cannot give it a current quorum.
    fn node_to_restore_on(&self) -> Option<&'a RegionStatusResponse> {
        let region = self.region;
        let candidates = region
            .nodes
            .iter()
            .copied()
            .filter(|node| !region.is_replaced(node));

        // A deposed leader's log can be longer than one with later, committed entries.
        let newest = candidates
            .rev()
            .max_by_key(|node| (!has_no_data(node), node.last_log_term, node.last_log_index));
        if self.is_rolled_back() {
            return newest;
        }

        // Without an empty node, the missing ones are only down. So they are if the disks that respond are a majority.
        let voters = newest?.members.iter().filter(|member| member.voter);
        let present = voters.clone().filter(|member| self.responds_as(member)).count();
        let has_empty_node = region.nodes.iter().any(|node| has_no_data(node));
        newest.filter(|_| !region.has_quorum() && has_empty_node && present * 2 <= voters.count())
    }

    fn responds_as(&self, member: &Member) -> bool {
        let mut nodes = self.region.nodes.iter();
        nodes.any(|node| node.node_id == member.node_id && node.store_id == member.store_id)
    }

    /// Plans to add the nodes that respond, but are not voters. Returns whether there are any.
    pub(super) fn add_nodes(&mut self, gets_new_data: bool) -> bool {
        let Self { topology, region, .. } = *self;
        let name = &region.name;
        if gets_new_data && topology.is_witness(region) {
            return false;
        }

        let before = self.steps.len();
        let first = self.node_to_restore_on().filter(|_| gets_new_data);
        for node in &region.nodes {
            let node_id = node.node_id;
            let needs = match first {
                Some(first) => (node_id != first.node_id).then_some(None),
                None => self.needs_to_join(node),
            };
            if let Some(decision) = needs {
                let place = if decision.is_some() {
                    ", in place of its old disk"
                } else {
                    ""
                };
                let description = format!("Add node {node_id} to {name}{place}.");
                self.add(Action::AddNode { node_id }, decision, description);
            }
        }
        self.steps.len() > before
    }

    /// Returns `Some` if a node has to join the region's quorum, with what must be decided first.
    #[allow(clippy::option_option)]
    fn needs_to_join(&self, node: &RegionStatusResponse) -> Option<Option<Decision>> {
        let best = self.region.best_node()?;
        let member = best.members.iter().find(|member| member.node_id == node.node_id);
        if let Some(member) = member.filter(|member| member.store_id == node.store_id) {
            return (!member.voter).then_some(None);
        }

        // A node that was removed on purpose still has its data, and is left alone.
        let is_replaced = self.region.is_replaced(node);
        let is_alive = |member: &Member| {
            self.responds_as(member) || member.last_heard_ms.is_some_and(|ms| ms < ALIVE_WITHIN_MS)
        };
        if !(is_replaced || has_no_data(node)) || member.is_some_and(is_alive) {
            return None;
        }
        Some((is_replaced || member.is_some()).then_some(Decision::DisksAreGone))
    }

    pub(super) fn start_silent_members(&mut self) {
        let silent = silent_members(self.region);
        if !silent.is_empty() {
            self.by_hand(format!(
                "Start {} of {}. If a disk is gone, start its node with an empty data folder.",
                nodes(&silent),
                self.region.name
            ));
        }
    }
}
