//! The preconditions that a command carries into the log.

use crate::model::key::KeyName;
use crate::vocabulary::{AccessKeyId, AccountId, AliasName, IamId, Timestamp, WrappingKeyId};

/// The rows that the proposer read to authorize and prepare a command. Apply returns
/// [`crate::KmsError::StaleGuard`] if any of them has changed since.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Guard {
    /// Keys, each with the `authz` revision that was read. `None` if the key did not exist.
    pub keys: Vec<(KeyName, Option<u64>)>,
    /// Aliases, each with the revision that was read. `None` if the alias did not exist.
    pub aliases: Vec<(AccountId, AliasName, Option<u64>)>,
    /// The access keys that authenticated the caller, each with the revision that was read. `None` if the
    /// access key did not exist.
    pub access_keys: Vec<(AccessKeyId, Option<u64>)>,
    /// Accounts whose status was read, each with its revision. `None` if the account has no row.
    pub accounts: Vec<(AccountId, Option<u64>)>,
    /// The IAM resources that determine the caller's permissions, each with the revision that was read.
    /// `None` if the resource did not exist.
    pub iam: Vec<(IamId, Option<u64>)>,
    /// The wrapping key under which the command's material is wrapped.
    pub wrapping_key: Option<WrappingKeyId>,
    /// When the proposer evaluated the request, by its own clock. Informational only.
    pub decided_at: Timestamp,
}
