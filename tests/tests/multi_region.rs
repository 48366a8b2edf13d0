//! Ordinary replication between regions, and the council.

mod addressing;
mod council;
mod heartbeats;
mod latency;
mod protected_accounts;
mod readiness;
mod region_links;
mod stand_in;
