//! Ordinary replication between regions, and the council.

mod addressing;
mod council;
mod cross_region_decrypt;
mod heartbeats;
mod latency;
mod protected_accounts;
mod readiness;
mod region_links;
mod stand_in;
