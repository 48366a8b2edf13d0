//! The multi-region simulation: seeded, one thread for each run, no IO. It must find what the happy protocol would
//! hide: lost and repeated messages, outcomes nobody learns, stale decisions, two leaders, crashes between any two
//! steps, regions away for long, leaps of clocks, restored states, compromised regions.
//!
//! `CONCORD_SIM_SEEDS` sets how many seeds run (200 when unset), `CONCORD_SIM_SEED` runs one alone, and
//! `CONCORD_SIM_TRACE` how many of its last steps are shown if it fails. `CONCORD_SIM_LATE` sets how many messages may be late, lost or
//! repeated where every order of events is tried (1 when unset).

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
mod restored_alone;
mod restored_at_any_step;
mod restored_region;
mod restored_together;
mod restoring;
mod undone_changes;
mod workload;
mod world;

/// What a variable says.
#[allow(
    clippy::disallowed_methods,
    reason = "says how much is tested and shown, never what a region does"
)]
fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Seeds to run: one that is named, or so many.
fn seeds() -> Vec<u64> {
    match number("CONCORD_SIM_SEED") {
        Some(seed) => vec![seed],
        None => (0..number("CONCORD_SIM_SEEDS").unwrap_or(200)).collect(),
    }
}
