//! Errors of Raft operations. A command that the key-management state machine rejects is not one of them:
//! that rejection is returned as the command's reply.

use std::io;

use crate::describe;
use crate::type_config::NodeId;

/// Why a proposal did not return a reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader, and the caller disallowed forwarding. Nothing was appended.
    #[error("{}", describe::not_leader(*.leader))]
    NotLeader {
        /// The leader, if this node knows one.
        leader: Option<NodeId>,
    },
    /// The proposal may have been appended and may still commit. Retry it with the same request id to find
    /// out.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// The proposal was not appended, for example because no leader was available before the deadline.
    #[error("not available: {0}")]
    Unavailable(String),
    /// The proposal was not appended because a queue is full, on this node or on the leader. The node does
    /// not retry, since that would add to the load.
    #[error("too busy: {0}")]
    Overloaded(String),
    /// The proposal was not appended for lack of disk space. The text names the full disks.
    #[error("{0}")]
    DiskFull(String),
    /// The proposal was not appended because it needs a higher feature level than the region has, so some
    /// members might not be able to decode it. The text says what to do.
    #[error("{0}")]
    TooNew(String),
    /// This node has stopped and serves nothing until it is restarted.
    #[error("the node has stopped: {0}")]
    Fatal(String),
}

/// Why a linearizable read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader, no quorum, or the local log did not catch up in time.
    #[error("not available: {0}")]
    Unavailable(String),
    /// The read queue is full, on this node or on the leader. The node does not retry, since that would add
    /// to the load.
    #[error("too busy: {0}")]
    Overloaded(String),
    /// This node has stopped and serves nothing until it is restarted.
    #[error("the node has stopped: {0}")]
    Fatal(String),
}

/// Why a membership change, a leadership transfer or a requested snapshot failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This node is not the leader, and only the leader changes the membership.
    #[error("{}", describe::not_leader(*.leader))]
    NotLeader {
        /// The leader, if this node knows one.
        leader: Option<NodeId>,
    },
    /// This node believes that it is the leader, but no quorum confirms it, so another node may have been
    /// elected. Nothing was changed.
    #[error("{0}")]
    Unconfirmed(String),
    /// The change is invalid for the current membership, or the node does not match the given id, address or
    /// store. Nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// The operation did not finish in time. The text says how far it got.
    #[error("{0}")]
    Unreachable(String),
    /// A new node is catching up. The text says how far it is, and repeating the call continues to wait.
    #[error("{0}")]
    InProgress(String),
    /// The change may or may not have been committed. The node's status shows which.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// This node has stopped and serves nothing until it is restarted.
    #[error("the node has stopped: {0}")]
    Fatal(String),
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings contradict each other.
    #[error("invalid Raft settings: {0}")]
    Settings(String),
    /// The data folder cannot be used.
    #[error(transparent)]
    Storage(#[from] kms_storage::StorageError),
    /// The state could not be rebuilt.
    #[error("{0}")]
    State(String),
    /// Reading the log or a snapshot failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Why a region was not bootstrapped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    /// The member list is invalid: it omits this node, or a member is unreachable or unfit to join.
    #[error("{0}")]
    Refused(String),
    /// The first command was not applied.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}
