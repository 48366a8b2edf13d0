//! DisableKeyRotation.

use crate::commands::Outcome;
use crate::model::key::KeyName;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::rotation::check_active_primary;
use crate::{Changes, Operation, Reply, State, UsableKey};

/// Disables automatic rotation. A rotation that is in progress still completes.
pub(crate) fn handle(state: &State, name: &KeyName) -> Outcome {
    let usable = UsableKey::check(state, name, Operation::DisableKeyRotation)?;
    check_active_primary(state, usable.key(), usable.arn())?;
    if !usable.key().rotation.automatic {
        return Ok((Reply::Done, Changes::none()));
    }
    let mut key = usable.key().as_ref().clone();
    key.rotation.automatic = false;
    key.rotation.next_date = None;
    key.revisions.material = key.revisions.material.saturating_add(1);
    let mut changes = Changes::none();
    let reply = shared_change(state, &mut changes, key);
    Ok((reply, changes))
}
