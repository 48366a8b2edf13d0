//! Handlers for grants.

pub(super) mod create_grant;
pub(super) mod end_grant;
pub(super) mod replication;
