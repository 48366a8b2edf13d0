//! The types with which openraft is instantiated. Only [`NodeId`] is visible outside this crate.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use kms_domain::{KmsError, Reply};
use openraft::vote::RaftLeaderId;

use crate::StoreId;

/// Identifies a node within its region. An id is reused only with a disk of a higher generation.
pub type NodeId = u64;

/// Every disk that was ever removed from the region, by node id and generation. None of them may rejoin.
///
/// The map is never pruned. An entry takes about 50 bytes, and replacing one node a week adds about 1,000
/// entries in 20 years.
pub(crate) type Removed = Arc<BTreeMap<(NodeId, u32), RemovedDisk>>;

/// What the membership remembers of a removed disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemovedDisk {
    pub(crate) store_id: StoreId,
    /// The address that its node had. It is empty if an earlier release removed the node.
    pub(crate) address: String,
}

/// A node's entry in the membership.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Member {
    /// The random identity of the node's disk.
    pub(crate) store_id: StoreId,
    /// The generation of that disk.
    pub(crate) generation: u32,
    /// `host:port` of the node's raft listener.
    pub(crate) address: String,
    /// The removed nodes. This belongs to the membership as a whole, but openraft has no field for it, so
    /// every member carries a copy. [`removed_from`] merges the copies.
    pub(crate) removed: Removed,
}

impl Member {
    pub(crate) fn new(store_id: StoreId, address: &str) -> Self {
        Self {
            store_id,
            generation: 0,
            address: address.to_owned(),
            removed: Removed::default(),
        }
    }

    /// A node whose store is not known yet.
    pub(crate) fn unidentified(address: &str) -> Self {
        Self::new(StoreId([0; 16]), address)
    }

    /// Returns the entry that records this member's removal.
    pub(crate) fn as_removed(&self, node_id: NodeId) -> ((NodeId, u32), RemovedDisk) {
        let disk = RemovedDisk {
            store_id: self.store_id,
            address: self.address.clone(),
        };
        ((node_id, self.generation), disk)
    }

    /// Whether both have the same store and address.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.store_id == other.store_id && self.address == other.address
    }
}

impl fmt::Debug for Member {
    /// Omits the removed nodes: openraft logs whole memberships, which would repeat the list for every
    /// member.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.store_id, self.address)
    }
}

/// Returns every node that the membership records as removed.
pub(crate) fn removed_from(membership: &Membership) -> Removed {
    let mut lists = membership.nodes().map(|(_, member)| &member.removed);
    let Some(first) = lists.next() else {
        return Removed::default();
    };
    let mut all = Arc::clone(first);
    for list in lists.filter(|list| **list != *first) {
        Arc::make_mut(&mut all).extend(list.as_ref().clone());
    }
    all
}

/// Returns the removed disk of `node_id` that rules out a disk of this generation.
pub(crate) fn removed_since(removed: &Removed, node_id: NodeId, generation: u32) -> Option<&RemovedDisk> {
    let mut later = removed.range((node_id, generation)..=(node_id, u32::MAX));
    later.next_back().map(|(_, disk)| disk)
}

/// Returns the id under which a store was removed, if it was.
pub(crate) fn removed_as(removed: &Removed, store_id: StoreId) -> Option<NodeId> {
    let found = removed.iter().find(|(_, disk)| disk.store_id == store_id);
    found.map(|((node_id, _), _)| *node_id)
}

impl Default for Member {
    /// A placeholder that openraft's storage tests require.
    fn default() -> Self {
        Self::unidentified("")
    }
}

/// An encoded proposal, as stored in the log. It is decoded only when applied, so the leader, its followers
/// and a restarted node all decode the same bytes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ProposalBytes(pub(crate) Bytes);

impl fmt::Debug for ProposalBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl fmt::Display for ProposalBytes {
    /// Shows only the size, because an entry can contain wrapped key material and callers' data.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "proposal of {} bytes", self.0.len())
    }
}

/// The result of applying an entry. `None` for blank and membership entries.
#[derive(Debug, Clone)]
pub(crate) struct EntryReply(pub(crate) Option<Result<Reply, KmsError>>);

openraft::declare_raft_types!(
    /// Standard Raft, with at most one leader per term: a log id is (term, index).
    pub(crate) TypeConfig:
        D = ProposalBytes,
        R = EntryReply,
        NodeId = u64,
        Node = Member,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = RaftRuntime,
);

/// openraft's Tokio runtime binding. Using the re-export avoids a second version in the dependency tree.
#[allow(deprecated)]
pub(crate) type RaftRuntime = openraft::impls::TokioRuntime;

pub(crate) type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
pub(crate) type CommittedLeaderId = <LeaderId as RaftLeaderId>::Committed;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub(crate) type Payload = openraft::EntryPayload<ProposalBytes, Membership>;
pub(crate) type Entry = openraft::Entry<CommittedLeaderId, Payload>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;

/// The log id of an entry of `term` at `index`.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, voted_for: 0 }.to_committed(), index)
}

/// The term in which an entry was appended.
pub(crate) fn term_of(log_id: &LogId) -> u64 {
    *log_id.leader_id
}
