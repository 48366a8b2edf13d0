//! One Raft group per region: the only crate that names openraft.
//!
//! A [`Node`] proposes commands through the leader ([`Node::propose`]), reads linearizably on every
//! node ([`Node::read`]), and manages membership, snapshots and recovery. It must not know what
//! commands mean (that is `kms-domain`), how bytes lie on disk (`kms-storage`), or how certificates
//! are checked: the server supplies authenticated channels ([`Dial`]) and tells who calls
//! ([`CallingNode`]).

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod encoding;
mod error;
mod restore;
// What peers send is decoded only inside a running node, after its admission.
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
/// The encoding of what regions ship to each other is the log's own, so that a record has one form.
pub use kms_encoding::{
    FEATURE_LEVEL, decode_council_answer, decode_motion, decode_receipt, decode_resolution, decode_row,
    decode_sealed_shipment, encode_council_answer, encode_motion, encode_receipt, encode_resolution,
    encode_row, encode_sealed_shipment,
};
pub use kms_storage::StoreId;
pub use network::{CallingNode, Dial, DialError, Exclusion, RaftService};
pub use node::{
    Applied, Clock, Leadership, MemberLevel, MemberStatus, NewNode, Node, NodeOptions, NodeStatus, Role,
    Started,
};
pub use restore::{first_free_node_id, lay_down, member_ids, state_hash, surviving_state};
pub use settings::RaftSettings;
pub use state_machine::{AppliedId, EmittedEffect, View};
pub use type_config::NodeId;
