//! Failover, failback, abandonment and restore.

mod abandonment;
mod deleted_key;
mod dry_runs;
mod every_revocation;
mod failover_runbook;
mod interrupted_operations;
mod preparation;
mod recover;
