//! The key-management state machine and its vocabulary.
//!
//! This crate is pure: it uses no clock, randomness, files or threads. Every non-deterministic input arrives
//! inside a [`Proposal`], so all nodes of a region that apply the same log hold the same [`State`]. The crate
//! does not depend on Raft, storage, wire formats or cryptography, and treats key material as opaque wrapped
//! bytes.
//!
//! # Layers
//!
//! Each layer uses only those above it in this table. `tests/layers.rs` enforces that.
//!
//! | Layer | Contents |
//! |---|---|
//! | [`vocabulary`], [`limits`], [`feature_level`], [`named_rules`], [`fault_injection`] | Basics |
//! | [`model`] | Stored rows, commands, replies, effects and messages |
//! | [`state`] | The state, its indexes and read-only queries |
//! | [`key_states`] | The operations that each key state allows |
//! | [`rules`] | Checks and row updates that several commands share |
//! | [`council`] | Paxos among regions |
//! | [`multi_region`] | Ordinary replication of keys and identities, and the outbox |
//! | [`recovery`] | Failover, claims, rolled-back changes, abandonment and restore |
//! | [`messages`] | Builds and verifies shipments on the leader |
//! | `commands`, [`apply`] | The command handlers, and the function that applies a log entry |
//!
//! There is one exception: a copy that follows a record calls `recovery::entry::on_record_followed`.

#![forbid(unsafe_code)]

pub mod apply;
mod commands;
pub mod council;
pub mod fault_injection;
pub mod feature_level;
pub mod key_states;
pub mod limits;
pub mod messages;
pub mod model;
pub mod multi_region;
pub mod named_rules;
pub mod recovery;
mod rule_tables;
pub mod rules;
pub mod state;
#[cfg(test)]
mod tests;
pub mod vocabulary;

pub use key_states::{KeyState, UsableKey};
pub use model::changes::Changes;
pub use model::command::Command;
pub use model::effect::Effect;
pub use model::error::KmsError;
pub use model::guard::Guard;
pub use model::proposal::{Applied, Proposal, RequestKey};
pub use model::reply::Reply;
pub use model::rows::{Row, RowKey};
pub use rule_tables::RULE_TABLES;
pub use rules::rotation::check_on_demand_quota;
pub use state::{Resolved, State};
pub use vocabulary::Operation;
