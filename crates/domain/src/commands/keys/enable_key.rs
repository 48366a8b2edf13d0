//! EnableKey.

use crate::commands::Outcome;
use crate::model::key::KeyName;
use crate::rules::keys::replace_key;
use crate::{Changes, Operation, Reply, State, UsableKey};

/// Enables the key, unless it already is.
pub(crate) fn handle(state: &State, name: &KeyName) -> Outcome {
    let key = UsableKey::check(state, name, Operation::EnableKey)?.key();
    let mut changes = Changes::none();
    if !key.enabled {
        replace_key(&mut changes, key, |key| {
            key.enabled = true;
            key.raise_authz_revision();
        });
    }
    Ok((Reply::Done, changes))
}
