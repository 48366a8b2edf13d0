//! Ordinary replication between regions, and the council.

pub(crate) mod council;
pub(crate) mod cross_region_decrypt;
pub(crate) mod heartbeats;
pub(crate) mod latency;
pub(crate) mod readiness;
pub(crate) mod region_links;
pub(crate) mod stand_in;
