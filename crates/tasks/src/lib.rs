//! The work that a node does without a caller: backups, the rotation of internal keys, and the leader's
//! periodic duties. Restoring a backup is here too.

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod backup;
pub mod hierarchy;
pub mod leader;
pub mod revocation_lists;
