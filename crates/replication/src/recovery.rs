//! Drives the recovery protocol: claims after a failover, and detection of rolled-back regions.

pub(crate) mod claims;
mod fence;
pub(crate) mod peer_log_positions;
pub(crate) mod preview;
pub(crate) mod rollback_detection;
