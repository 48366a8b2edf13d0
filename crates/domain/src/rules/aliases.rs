//! Logic that the alias commands share: reserved names, quotas and revisions.

use super::keys::replace_key;
use super::region::current_region;
use crate::feature_level::IAM_LEVEL;
use crate::limits::{ALIASES_PER_ACCOUNT_MAX, ALIASES_PER_KEY_MAX};
use crate::model::key::{Key, KeyName};
use crate::model::rows::Row;
use crate::vocabulary::{AccountId, AliasName};
use crate::{Changes, KmsError, State};
use std::sync::Arc;

/// Rejects a service alias, which callers cannot create, update or delete. `refusal` builds the error,
/// because only CreateAlias has InvalidAliasNameException in the AWS API.
pub(crate) fn check_not_reserved(
    alias: &AliasName,
    refusal: impl FnOnce(String) -> KmsError,
) -> Result<(), KmsError> {
    if alias.is_reserved() {
        let text = format!("{alias} is reserved: only service keys can use the prefix alias/aws/");
        return Err(refusal(text));
    }
    Ok(())
}

/// Checks that the key is below its alias quota.
pub(crate) fn check_key_quota(state: &State, key: &KeyName) -> Result<(), KmsError> {
    if state.aliases_of_key(key).count() >= ALIASES_PER_KEY_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "key {} has reached its quota of {ALIASES_PER_KEY_MAX} aliases",
            key.key_id
        )));
    }
    Ok(())
}

/// Checks that the account is below its alias quota.
pub(crate) fn check_account_quota(state: &State, account: AccountId) -> Result<(), KmsError> {
    let quota = u64::try_from(ALIASES_PER_ACCOUNT_MAX).unwrap_or(u64::MAX);
    if state.alias_count_of(account) >= quota {
        return Err(account_quota_error(account));
    }
    Ok(())
}

/// The error for an account that has reached its alias quota.
pub(crate) fn account_quota_error(account: AccountId) -> KmsError {
    KmsError::LimitExceeded(format!(
        "account {account} has reached its quota of {ALIASES_PER_ACCOUNT_MAX} aliases"
    ))
}

/// Allocates the region's next alias revision.
pub(crate) fn next_revision(state: &State, changes: &mut Changes) -> Result<u64, KmsError> {
    let mut region = current_region(state)?.clone();
    region.alias_revision = region.alias_revision.saturating_add(1);
    let revision = region.alias_revision;
    changes.put(Row::Region(Arc::new(region)));
    Ok(revision)
}

/// Invalidates the guards that read a key whose aliases changed, because policy conditions can depend on
/// aliases.
pub(crate) fn record_alias_change(state: &State, changes: &mut Changes, key: &KeyName) {
    if state.has_level(IAM_LEVEL)
        && let Some(key) = state.key(key)
    {
        replace_key(changes, key, Key::raise_authz_revision);
    }
}
