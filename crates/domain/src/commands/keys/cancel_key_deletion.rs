//! CancelKeyDeletion, and the operator's word without which a key that was destroyed once stays so.

use crate::commands::Outcome;
use crate::model::error::StateProblem;
use crate::model::key::{Deletion, KeyName};
use crate::rules::keys::replace_key;
use crate::{Changes, KmsError, Operation, Reply, State, UsableKey};

/// Ends the wait; the key comes back switched off.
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
        key.deletion = None;
        key.enabled = false;
        key.raise_authz_revision();
    });
    Ok((Reply::Done, changes))
}

/// Lets the key's owner cancel. The period goes on: an operator brings no key back, as none deletes one.
pub(crate) fn reprieve(state: &State, name: &KeyName) -> Outcome {
    let key = UsableKey::check(state, name, Operation::CancelKeyDeletion)?.key();
    let mut changes = Changes::none();
    replace_key(&mut changes, key, |key| {
        key.deletion = key.deletion.map(|deletion| Deletion {
            is_final: false,
            ..deletion
        });
    });
    Ok((Reply::Done, changes))
}
