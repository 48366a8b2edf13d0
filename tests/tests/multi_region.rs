//! Ordinary replication between regions, and the council.

pub(crate) mod council;
pub(crate) mod heartbeats;
pub(crate) mod latency;
pub(crate) mod main_job;
pub(crate) mod region_links;
