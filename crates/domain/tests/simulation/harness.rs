//! The simulated world: regions, network, workload, operators and the invariants that every run checks.

pub(crate) mod adversary;
pub(crate) mod convergence;
pub(crate) mod event_counts;
mod failbacks;
pub(crate) mod faults;
mod grants;
pub(crate) mod identities;
pub(crate) mod imports;
pub(crate) mod invariants;
pub(crate) mod levels;
pub(crate) mod losses;
pub(crate) mod model_crypto;
pub(crate) mod network;
pub(crate) mod parallel;
mod parcels;
pub(crate) mod prng;
pub(crate) mod protection;
pub(crate) mod region;
pub(crate) mod restoring;
pub(crate) mod workload;
pub(crate) mod world;
