//! RPCs between the nodes of a region: caller admission and the transport for openraft's messages.

mod admission;
mod dial;
mod exclusion;
mod local_node;
mod old_members;
mod peer;
mod piggyback;
mod raft_network;
mod service;
mod snapshot_inbox;
mod snapshot_sender;
mod snapshot_transfers;
mod unknown_callers;
mod vote_stream;

pub(crate) use admission::Admission;
pub(crate) use dial::Peers;
pub use dial::{Dial, DialError};
pub use exclusion::Exclusion;
pub use local_node::CallingNode;
pub(crate) use local_node::{LocalNode, PeerRejection};
pub(crate) use peer::{CallError, Peer};
pub(crate) use piggyback::ExpectedEntries;
pub(crate) use raft_network::NetworkFactory;
pub use service::RaftService;
pub(crate) use snapshot_inbox::SnapshotInbox;
pub(crate) use snapshot_transfers::{SnapshotTransfers, TransferProgress};
pub(crate) use unknown_callers::CallerVerifier;
pub(crate) use vote_stream::VoteStream;
