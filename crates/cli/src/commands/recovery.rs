//! Commands for backups, the council, failover, failback, drills and restored regions.

pub(crate) mod backup;
pub(crate) mod council;
pub(crate) mod disputes;
pub(crate) mod drill;
pub(crate) mod failback;
pub(crate) mod failover;
pub(crate) mod lost_revocations;
pub(crate) mod readiness;
pub(crate) mod refound;
pub(crate) mod restored_access;
mod review;
mod suspension;
pub(crate) mod unfence;
