//! Handlers for failover, failback and restore.

pub(super) mod abandon_replicas;
pub(super) mod exclude_replicas;
pub(super) mod join_council;
pub(super) mod lift_fence;
pub(super) mod list_lost_revocations;
pub(crate) mod merged_changes;
pub(super) mod record_predecessor;
pub(super) mod record_return;
pub(super) mod record_rollback;
pub(super) mod remake_replicas;
pub(super) mod restore_blocks;
pub(super) mod settle_disputes;
pub(super) mod settle_loss;
pub(super) mod settle_lost_revocation;
pub(crate) mod settle_rolled_back;
pub(super) mod suspend_failover;
pub(super) mod take_homes;
