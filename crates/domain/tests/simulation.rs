//! A deterministic simulation of replication and recovery between regions. Each run uses one seed and one
//! thread, and performs no I/O.
//!
//! It injects lost and repeated messages, unknown outcomes, stale guards, deposed leaders, crashes between
//! any two steps, long partitions, clock jumps, restores and compromised regions.
//!
//! Regions run at the newest feature level, except in the seeds that [`harness::levels`] selects for an
//! upgrade from the floor. [`crate::settings`] lists the environment variables, and docs/internals/testing.md
//! gives an overview.

mod every_history;
mod every_order;
mod fault_detection;
pub(crate) mod harness;
pub(crate) mod multi_region;
mod random_runs;
pub(crate) mod recovery;
mod unfinished;

use crate::settings::seeds;
