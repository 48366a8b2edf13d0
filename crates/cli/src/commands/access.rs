//! Commands for access control: policies, grants, IAM, accounts, access keys and the deny list.

pub(crate) mod access_keys;
pub(crate) mod accounts;
pub(crate) mod blocks;
pub(crate) mod grants;
pub(crate) mod iam;
mod leak;
pub(crate) mod policy;
pub(crate) mod simulate;
