//! Failover, failback, abandonment and restore.

pub(crate) mod abandonment;
pub(crate) mod backups;
pub(crate) mod dry_runs;
pub(crate) mod failover;
pub(crate) mod failover_runbook;
pub(crate) mod interrupted_operations;
pub(crate) mod preparation;
pub(crate) mod runbooks;
