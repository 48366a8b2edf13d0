//! The multi-region simulation: seeded, one thread for each run, no IO. It must find what the happy protocol would
//! hide: lost and repeated messages, outcomes nobody learns, stale decisions, two leaders, crashes between any two
//! steps, regions away for long, leaps of clocks, restored states, compromised regions.
//!
//! Regions run at the newest feature level, except in the seeds that [`levels`] selects for an upgrade.
//! [`crate::settings`] lists the environment variables.

mod abandoned_replicas;
mod adversary;
mod away_region;
mod broken_glass;
mod census;
mod compromised_region;
mod convergence;
mod every_order;
mod faults;
mod founded_anew;
mod handovers;
mod identities;
mod imported_keys;
mod imports;
mod invariants;
mod levels;
mod linked_keys;
mod losses;
mod lost_primary;
mod many_materials;
mod model_reseal;
mod network;
mod planted;
mod prng;
mod promotions;
mod random_runs;
mod region;
mod regional_commands;
mod released_faults;
mod restored_alone;
mod restored_at_any_step;
mod restored_region;
mod restored_together;
mod restoring;
mod undone_changes;
mod workload;
mod world;

use crate::settings::seeds;
