//! Drives the recovery protocol: claims after a failover, and detection of rolled-back regions.

pub(crate) mod claims;
pub(crate) mod peer_log_positions;
pub(crate) mod rollback_detection;
