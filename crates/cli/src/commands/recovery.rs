//! Commands for backups, the council, failover, failback, drills and restored regions.

pub(crate) mod backup;
pub(crate) mod council;
mod disputes;
mod drill;
mod failback;
pub(crate) mod failover;
mod lost_revocations;
mod readiness;
mod refound;
mod review;
mod suspension;
