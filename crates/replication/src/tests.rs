//! Tests of replication between regions in a single process, with real keys and real loopback calls. Each
//! region is a plain `State` instead of a Raft group.

#![allow(clippy::disallowed_methods)]

mod access;
mod block_copies;
mod dismissal;
mod endpoints;
mod fixture;
mod framing;
mod heartbeats;
mod hpke_keys;
mod old_peers;
mod questions;
mod receiving;
mod scheduling;
mod server;
mod shipping;
