//! DisableKey.

use crate::commands::Outcome;
use crate::model::key::KeyName;
use crate::rules::keys::{key_for_revocation, replace_key};
use crate::{Changes, Effect, Operation, Reply, State};

/// Disables the key, unless it already is. A handover blocks this only for a limited time.
pub(crate) fn handle(state: &State, name: &KeyName) -> Outcome {
    let key = key_for_revocation(state, name, Operation::DisableKey)?;
    let mut changes = Changes::none();
    if key.enabled {
        replace_key(&mut changes, key, |key| {
            key.enabled = false;
            key.raise_authz_revision();
        });
        changes.effect(Effect::Evict {
            key: *name,
            material: None,
        });
    }
    Ok((Reply::Done, changes))
}
