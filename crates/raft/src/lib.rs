//! One Raft group per region. This is the only crate that depends on openraft.
//!
//! A [`Node`] proposes commands through the leader ([`Node::propose`]), serves linearizable reads on every
//! node ([`Node::read`]), and manages membership, snapshots and restarts.
//!
//! The meaning of commands belongs to `kms-domain`, and the on-disk layout to `kms-storage`. Certificates
//! belong to the server, which supplies authenticated channels ([`Dial`]) and identifies each caller
//! ([`CallingNode`]).

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod describe;
mod encoding;
mod error;
mod installed_level;
mod replay;
mod restore;
// Public only so that the fuzzers can reach decoders that otherwise run inside a node.
#[doc(hidden)]
pub mod fuzzing;
mod log_store;
mod network;
mod node;
mod settings;
mod state_machine;
mod type_config;
mod wire;

#[cfg(test)]
mod tests;

pub use error::{BootstrapError, MembershipError, ProposeError, ReadError, StartError};
pub use installed_level::{running_binary_level, stored_region_level};
/// Regions exchange records in the same encoding that the log uses, so each record has a single form.
pub use kms_encoding::{
    FEATURE_LEVEL, decode_ballot_response, decode_motion, decode_parcel, decode_receipt, decode_resolution,
    decode_row, decode_sealed_shipment, encode_ballot_response, encode_motion, encode_parcel, encode_receipt,
    encode_resolution, encode_row, encode_sealed_shipment,
};
pub use kms_storage::StoreId;
pub use network::{CallingNode, Dial, DialError, Exclusion, RaftService};
pub use node::{
    Applied, Clock, ClockReading, Leadership, LogStalls, MemberLevel, MemberStatus, NewNode, Node,
    NodeOptions, NodeStatus, ReadHealth, Role, Started,
};
pub use replay::{Replay, ReplayEntry, surviving_state};
pub use restore::{member_ids, state_hash, used_disks, write_restored_state};
pub use settings::{RaftSettings, transfer_time};
pub use state_machine::{AppliedId, DiscardEvents, EmittedEffect, EventRecorder, View};
pub use type_config::NodeId;
