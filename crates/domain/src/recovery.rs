//! Recovery from the loss of a region: failover, claims, rolled-back changes, abandonment and restore.
//! `docs/internals/recovery.md` specifies the protocol.
//!
//! Recovery builds on [`crate::multi_region`]. Ordinary replication calls back into it at one point only,
//! `entry::on_record_followed`. Recovery's own messages are routed here by [`crate::messages`] and by the
//! command handlers.

pub(crate) mod abandonment;
pub(crate) mod claims;
pub(crate) mod entry;
pub(crate) mod erasures;
pub(crate) mod failover;
pub(crate) mod fence;
pub(crate) mod homes;
pub(crate) mod late_grants;
pub(crate) mod lost_materials;
pub(crate) mod lost_revocations;
pub(crate) mod missed_handover;
pub mod partners;
pub(crate) mod rejoining;
pub(crate) mod release;
mod restore;
mod restored_access;
pub(crate) mod rolled_back;

pub use fence::FenceReason;
pub use lost_revocations::LOST_REVOCATIONS_MAX;
pub use restore::NewIncarnation;
pub use restored_access::RestoredAccess;
