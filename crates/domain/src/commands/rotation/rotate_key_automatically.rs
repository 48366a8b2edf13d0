//! Rotates a key whose rotation period has ended, to material that the leader generated.

use super::start::begin;
use crate::commands::Outcome;
use crate::model::command::RotateKey;
use crate::model::key::{Key, KeyName, RotationKind};
use crate::rules::rotation::{check_active_primary, check_new_material, check_not_imported};
use crate::state::Deadline;
use crate::{Changes, KmsError, Operation, Proposal, Reply, State, UsableKey};

/// Rotates the key if its rotation is due. If two successive leaders both propose material, the second
/// command has no effect.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &RotateKey) -> Outcome {
    let usable = rotatable_key(state, &command.key)?;
    let key = usable.key();
    if !is_due(state, key) {
        return Ok((Reply::Done, Changes::none()));
    }
    check_new_material(state, key, &command.material)?;
    let mut key = key.as_ref().clone();
    let next_date = state.log_time().plus_days(key.rotation.period_days);
    key.rotation.next_date = Some(next_date);
    Ok(begin(
        state,
        proposal,
        key,
        &command.material,
        RotationKind::Automatic,
    ))
}

impl State {
    /// The keys whose rotation is due and would be accepted. An orphan, or a key in a fenced region, stays due
    /// but cannot be rotated.
    pub fn keys_to_rotate(&self) -> impl Iterator<Item = KeyName> {
        self.due(self.log_time()).filter_map(|deadline| match deadline {
            Deadline::Rotation(key) if rotatable_key(self, key).is_ok() => Some(*key),
            _ => None,
        })
    }
}

fn rotatable_key<'a>(state: &'a State, name: &KeyName) -> Result<UsableKey<'a>, KmsError> {
    // Automatic rotation is allowed in the same key states as on-demand rotation.
    let usable = UsableKey::check(state, name, Operation::RotateKeyOnDemand)?;
    check_active_primary(state, usable.key(), usable.arn())?;
    check_not_imported(usable.key())?;
    Ok(usable)
}

fn is_due(state: &State, key: &Key) -> bool {
    let rotation = &key.rotation;
    let date_has_come = rotation.next_date.is_some_and(|date| date <= state.log_time());
    rotation.automatic && rotation.pending.is_none() && date_has_come
}
