//! Drives the recovery protocol: failover, its preview, the fence of a restored region, and rollback
//! detection. The rules are in `kms-domain`. See docs/internals/recovery.md.

pub(crate) mod claims;
pub(crate) mod dismissal;
mod fence;
pub(crate) mod inventory;
pub(crate) mod peer_log_positions;
pub(crate) mod preview;
pub(crate) mod returns;
pub(crate) mod rollback_detection;
