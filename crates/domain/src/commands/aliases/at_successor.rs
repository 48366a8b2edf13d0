//! The alias commands for the protected keys of another region, the `owner`.
//!
//! This site stores no rows for those aliases, so that they cannot collide with its own. The handlers therefore only
//! check a request, and [`keep_linked`](crate::multi_region::keys::linking::keep_linked) changes the keys' links.

use super::update_alias::check_interchangeable;
use crate::commands::Outcome;
use crate::limits::ALIASES_PER_ACCOUNT_MAX;
use crate::model::command::SetAlias;
use crate::model::key::{Key, KeyName};
use crate::rules::aliases::{account_quota_error, check_not_reserved, record_alias_change};
use crate::vocabulary::{AliasArn, RegionName};
use crate::{Changes, KmsError, Reply, State};

/// Checks that the name is free, as far as this site knows the owner's aliases.
pub(super) fn create(state: &State, owner: &RegionName, command: &SetAlias) -> Outcome {
    let account = command.key.account;
    let mut count = 0;
    let mut is_taken = !state.alias_holders(&command.key, &command.alias).is_empty();
    for row in state.aliases_in(owner, account, None) {
        count += 1;
        is_taken |= row.alias == command.alias;
    }

    if is_taken {
        return Err(KmsError::AlreadyExists(format!(
            "An alias with the name {} already exists",
            arn(owner, command)
        )));
    }
    if count >= ALIASES_PER_ACCOUNT_MAX {
        return Err(account_quota_error(account));
    }
    Ok(invalidate_guards(state, &[command.key]))
}

/// Checks that the alias can move to `target`.
pub(super) fn update(state: &State, owner: &RegionName, target: &Key, command: &SetAlias) -> Outcome {
    let mut keys = state.alias_holders(&command.key, &command.alias);
    if keys.is_empty() {
        return Err(KmsError::AliasNotFound(arn(owner, command)));
    }
    for old in keys.iter().filter_map(|name| state.key(name)) {
        check_interchangeable(old, target)?;
    }

    keys.push(command.key);
    Ok(invalidate_guards(state, &keys))
}

/// Checks that the command's key has the alias. The key may be in any state.
pub(crate) fn delete(state: &State, command: &SetAlias) -> Outcome {
    check_not_reserved(&command.alias, KmsError::Validation)?;
    let (key, own_arn) = state.existing_key(&command.key)?;
    let owner = state.other_owner(key).ok_or(KmsError::KeyNotFound(own_arn))?;

    let keys = state.alias_holders(&command.key, &command.alias);
    if !keys.contains(&command.key) {
        return Err(KmsError::AliasNotFound(arn(owner, command)));
    }
    Ok(invalidate_guards(state, &keys))
}

fn invalidate_guards(state: &State, keys: &[KeyName]) -> (Reply, Changes) {
    let mut changes = Changes::none();
    for key in keys {
        record_alias_change(state, &mut changes, key);
    }
    (Reply::Done, changes)
}

fn arn(owner: &RegionName, command: &SetAlias) -> AliasArn {
    AliasArn {
        region: owner.clone(),
        account: command.key.account,
        alias: command.alias.clone(),
    }
}
