//! What regions may rely on between each other. Two regions in one process, with real keys and real calls on the
//! loopback interface, each a `State` instead of a group of nodes.

#![allow(clippy::disallowed_methods)]

mod block_copies;
mod fixture;
mod framing;
mod heartbeats;
mod hpke_keys;
mod receiving;
mod scheduling;
mod shipping;
