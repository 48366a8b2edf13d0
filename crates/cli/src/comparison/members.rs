//! Compares a region's Raft members with the topology's nodes.

use kms_proto::admin::v1::NodeAddress;

use super::{Call, Difference, Region};

/// A change of the membership.
#[derive(Debug, PartialEq)]
pub(crate) enum Change {
    Add(NodeAddress),
    Move(NodeAddress),
    Remove(u64),
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Add(node) => write!(f, "add node {} at {}", node.node_id, node.raft_address),
            Self::Move(node) => write!(f, "move node {} to {}", node.node_id, node.raft_address),
            Self::Remove(id) => write!(f, "remove node {id} permanently"),
        }
    }
}

/// Moves come first, because the other changes may need those nodes for a majority. Additions precede
/// removals, so that a node that cannot join costs no member, unless it has taken that member's address.
pub(super) fn compare(region: &Region<'_>) -> Vec<Difference> {
    let name = &region.expected.name;
    if !region.is_bootstrapped() {
        return vec![Difference::call(
            Call::Bootstrap,
            format!("{name} is not bootstrapped."),
        )];
    }

    let members = &region.newest.members;
    let change = |change: Change, message: String| Difference::call(Call::Membership(change), message);
    let mut first = Vec::new();
    let mut last = Vec::new();
    for node in &region.expected.nodes {
        let id = node.id;
        let address = &node.raft_address;
        let response = region.nodes.iter().find(|(other, _)| other.id == id);
        let wanted = NodeAddress {
            node_id: id,
            raft_address: address.clone(),
            store_id: response.map(|(_, status)| status.store_id.clone()),
        };

        match members.iter().find(|member| member.node_id == id && member.voter) {
            None => {
                let message = format!(
                    "node {id} in {name} is not a member of its region. If it is new, run: kmsctl --context {name} \
                     region add-node {id}={address}"
                );
                last.push(change(Change::Add(wanted), message).on(node));
            }
            Some(member)
                if wanted
                    .store_id
                    .as_ref()
                    .is_some_and(|store| *store != member.store_id) =>
            {
                let message = format!(
                    "node {id} in {name} has lost its disk. Run `kmsctl recover` (docs/runbooks/recover.md)."
                );
                first.push(Difference::manual(message).on(node).with_own_problem_if(true));
            }
            Some(member) if member.raft_address != *address => {
                let message = format!(
                    "{name} knows node {id} at {}, not at {address}.",
                    member.raft_address
                );
                first.push(change(Change::Move(wanted), message).on(node));
            }
            Some(_) => {}
        }
    }

    let nodes = &region.expected.nodes;
    for member in members
        .iter()
        .filter(|member| nodes.iter().all(|node| node.id != member.node_id))
    {
        let id = member.node_id;
        let removal = change(
            Change::Remove(id),
            format!("node {id} is a member of {name}, but is not in the topology."),
        );
        if nodes.iter().any(|node| node.raft_address == member.raft_address) {
            first.push(removal);
        } else {
            last.push(removal);
        }
    }

    first.extend(last);
    first
}
