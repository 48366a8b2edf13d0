//! The oracle: checks a history against the product's guarantees, with one module per guarantee. It uses
//! neither the cluster nor a clock.

pub mod audit_counts;
pub mod ciphertexts;
pub mod convergence;
pub mod disabled_keys;
pub mod lost_changes;
pub mod observed;
pub mod primaries;
pub mod readiness;

#[cfg(test)]
mod fabricated;
