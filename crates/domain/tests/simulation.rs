//! The multi-region simulation: seeded, one thread for each run, no IO. It must find what the happy protocol would
//! hide: lost and repeated messages, outcomes nobody learns, stale decisions, two leaders, crashes between any two
//! steps, regions away for long, leaps of clocks, restored states, compromised regions.
//!
//! Regions run at the newest feature level, except in the seeds that [`harness::levels`] selects for an upgrade.
//! [`crate::settings`] lists the environment variables.

mod every_order;
mod fault_detection;
pub(crate) mod harness;
pub(crate) mod multi_region;
mod random_runs;
pub(crate) mod recovery;

use crate::settings::seeds;
