//! EnableKeyRotation.

use crate::commands::Outcome;
use crate::model::command::EnableKeyRotation;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::rotation::{check_active_primary, first_rotation_date};
use crate::{Changes, Operation, Reply, State, UsableKey};

/// Enables automatic rotation, or changes its period. The new period starts now.
pub(crate) fn handle(state: &State, command: &EnableKeyRotation) -> Outcome {
    let usable = UsableKey::check(state, &command.key, Operation::EnableKeyRotation)?;
    check_active_primary(state, usable.key(), usable.arn())?;

    let days = command.period_days;
    let next_date = first_rotation_date(state, days)?;
    let rotation = &usable.key().rotation;
    if rotation.automatic && rotation.period_days == days {
        return Ok((Reply::Done, Changes::none()));
    }

    let mut key = usable.key().as_ref().clone();
    key.rotation.automatic = true;
    key.rotation.period_days = days;
    key.rotation.next_date = Some(next_date);
    key.revisions.material = key.revisions.material.saturating_add(1);

    let mut changes = Changes::none();
    let reply = shared_change(state, &mut changes, key);
    Ok((reply, changes))
}
