//! Replication of accounts, access keys and IAM resources from their home region.
//!
//! A region may speak only for identities whose home it is. Access keys therefore have the same home as their
//! account: otherwise a compromised region could create credentials for any account.

mod accounts;
pub(crate) mod deactivations;
pub(crate) mod follow;
pub(crate) mod home_row;
mod iam;
pub(crate) mod interim;
pub(crate) mod late_records;
pub(crate) mod legacy_users;
