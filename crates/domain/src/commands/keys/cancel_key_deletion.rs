//! CancelKeyDeletion, and the reprieve that allows it for a deleted key that came back with a backup.

use crate::commands::Outcome;
use crate::model::error::StateProblem;
use crate::model::key::{Key, KeyName};
use crate::multi_region::keys::deletions::cancel_deletion;
use crate::rules::keys::replace_key;
use crate::{Changes, KmsError, Operation, Reply, State, UsableKey};

/// Cancels the deletion and leaves the key disabled.
pub(crate) fn handle(state: &State, name: &KeyName) -> Outcome {
    let usable = UsableKey::check(state, name, Operation::CancelKeyDeletion)?;
    if usable.key().was_destroyed() {
        return Err(KmsError::InvalidState(
            usable.arn().clone(),
            StateProblem::Destroyed,
        ));
    }
    let mut changes = Changes::none();
    replace_key(&mut changes, usable.key(), |key| {
        cancel_deletion(state, key);
        key.enabled = false;
        key.raise_authz_revision();
    });
    Ok((Reply::Done, changes))
}

/// Allows the key's owner to cancel the deletion. The waiting period keeps running, because only the owner
/// decides whether to keep the key.
pub(crate) fn reprieve(state: &State, name: &KeyName) -> Outcome {
    let key = UsableKey::check(state, name, Operation::CancelKeyDeletion)?.key();
    let mut changes = Changes::none();
    replace_key(&mut changes, key, Key::reprieve);
    Ok((Reply::Done, changes))
}
