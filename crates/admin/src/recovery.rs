//! Operator calls for failover, failback, abandonment and restore.

pub(crate) mod abandon_replicas;
pub(crate) mod break_glass;
pub(crate) mod disputes;
pub(crate) mod exclude_replicas;
pub(crate) mod failback;
pub(crate) mod failover;
mod first_heartbeats;
pub(crate) mod lift_fence;
pub(crate) mod lost_revocations;
mod readiness;
pub(crate) mod refound_council;
pub(crate) mod remake_replicas;
pub(crate) mod retirement;
pub(crate) mod rolled_back_changes;
