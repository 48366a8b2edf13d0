//! Scenarios of failover, failback, abandonment and restore.

pub(crate) mod abandoned_replicas;
mod account_failback;
pub(crate) mod failover;
mod grants;
pub(crate) mod kmip_objects;
mod kmip_searches;
pub(crate) mod lost_primary;
mod merged_changes;
mod missed_deletions;
mod protected_imports;
pub(crate) mod protected_keys;
mod recovered_keys;
mod recovered_primaries;
pub(crate) mod reformed_council;
mod rejoining;
pub(crate) mod restored_alone;
pub(crate) mod restored_at_any_step;
pub(crate) mod restored_region;
pub(crate) mod restored_together;
mod retirement;
pub(crate) mod revocations;
pub(crate) mod rolled_back_changes;
pub(crate) mod site_changes;
pub(crate) mod split_brain;
pub(crate) mod stand_ins;
pub(crate) mod successors;
mod wanted_materials;
