//! The status that operators see for a node and, on the leader, for its followers.

use std::collections::BTreeMap;

use kms_storage::{StateHash, StoreId};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, ServerState};

use super::Node;
use crate::state_machine::AppliedId;
use crate::type_config::{NodeId, Removed, removed_from};

/// A node's role in its Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Receives the log but does not vote.
    Learner,
    /// A voter that follows the leader.
    Follower,
    /// A voter that is running for election.
    Candidate,
    /// The voter that was elected to append entries and replicate them to the other nodes.
    Leader,
    /// The Raft core has stopped.
    Stopped,
}

/// A member as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member's node id.
    pub node_id: NodeId,
    /// The id of the member's data folder.
    pub store_id: StoreId,
    /// The generation of that folder.
    pub generation: u32,
    /// `host:port` of its raft listener.
    pub address: String,
    /// Whether the member is a voter rather than a learner.
    pub voter: bool,
    /// On the leader: the last entry known to be on the member's disk.
    pub matched_index: Option<u64>,
    /// On the leader: milliseconds since the member last responded.
    pub last_heard_ms: Option<u64>,
}

/// A node's report of its own status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus {
    /// The node's id.
    pub node_id: NodeId,
    /// The id of the node's data folder.
    pub store_id: StoreId,
    /// The disk's boot count. It rises at every start, and by default once a minute while the node runs.
    pub boot_count: u64,
    /// The node's Raft role.
    pub role: Role,
    /// The newest term it has seen.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The last entry of its log.
    pub last_log_index: Option<u64>,
    /// The last entry it knows to be committed.
    pub committed_index: Option<u64>,
    /// The last applied entry.
    pub applied: Option<AppliedId>,
    /// The hash of the node's state at the last applied entry.
    pub state_hash: StateHash,
    /// The last entry in its snapshot.
    pub snapshot_index: Option<u64>,
    /// The last entry purged from its log.
    pub purged_index: Option<u64>,
    /// Size of its snapshot, in bytes.
    pub snapshot_bytes: u64,
    /// All members, in node order.
    pub members: Vec<MemberStatus>,
    /// Why the node has stopped, if it has.
    pub stopped: Option<String>,
}

impl Node {
    /// Returns this node's status. Performs no I/O.
    pub fn status(&self) -> NodeStatus {
        let core = &self.inner.core;
        let metrics = core.raft.metrics().borrow_watched().clone();
        let view = self.view();
        let stopped = core.observed.stopped.borrow().clone();

        let membership = &metrics.membership_config;
        let voters: Vec<NodeId> = membership.voter_ids().collect();
        let matched = |id: &NodeId| metrics.replication.as_ref()?.get(id).copied().flatten();
        let heard = |id: &NodeId| {
            let at = metrics.heartbeat.as_ref()?.get(id)?.as_ref()?;
            u64::try_from(at.elapsed().as_millis()).ok()
        };
        let members = membership.nodes().map(|(node_id, member)| MemberStatus {
            node_id: *node_id,
            store_id: member.store_id,
            generation: member.generation,
            address: member.address.clone(),
            voter: voters.contains(node_id),
            matched_index: matched(node_id).map(|id| id.index),
            last_heard_ms: heard(node_id),
        });

        let snapshot = self.inner.snapshots.current();
        NodeStatus {
            node_id: self.node_id(),
            store_id: self.store_id(),
            boot_count: self.inner.disk.boot().count,
            role: if stopped.is_some() {
                Role::Stopped
            } else {
                role_of(metrics.state)
            },
            term: metrics.current_term,
            leader: core.observed.leadership.borrow().leader,
            last_log_index: metrics.last_log_index,
            committed_index: metrics.local_committed.map(|id| id.index),
            applied: view.applied,
            state_hash: view.hash,
            snapshot_index: snapshot.as_ref().map(|info| info.last.index),
            purged_index: self.inner.disk.log().purged().map(|mark| mark.index),
            snapshot_bytes: snapshot.as_ref().map_or(0, |info| info.size_bytes),
            members: members.collect(),
            stopped,
        }
    }

    /// Returns the newest removed disk of each node id, in node order.
    pub fn former_members(&self) -> Vec<MemberStatus> {
        newest_disks(&removed_from(
            self.inner.core.observed.membership.borrow().membership(),
        ))
    }
}

/// Returns the disk with the highest generation for each node id.
pub(crate) fn newest_disks(removed: &Removed) -> Vec<MemberStatus> {
    let mut newest = BTreeMap::new();
    for ((node_id, generation), disk) in removed.iter() {
        let member = MemberStatus {
            node_id: *node_id,
            store_id: disk.store_id,
            generation: *generation,
            address: disk.address.clone(),
            voter: false,
            matched_index: None,
            last_heard_ms: None,
        };
        newest.insert(*node_id, member);
    }
    newest.into_values().collect()
}

fn role_of(state: ServerState) -> Role {
    match state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Stopped,
    }
}
