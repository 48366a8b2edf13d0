//! RetireGrant and RevokeGrant.

use crate::commands::Outcome;
use crate::model::command::EndGrant;
use crate::model::grant::EndedGrants;
use crate::model::rows::RowKey;
use crate::multi_region::grants::{end_range, needs_tombstone};
use crate::rules::keys::replace_key;
use crate::{Changes, KmsError, Reply, State};

/// Removes a grant, and invalidates the key's guards so that requests in flight are authorized again. Any
/// copy of a protected key can do so, and leaves a tombstone for the others.
pub(crate) fn handle(state: &State, command: &EndGrant) -> Outcome {
    if state.grant(&command.key, &command.id).is_none() {
        return Err(KmsError::NotFound(format!("Grant ID {} not found", command.id)));
    }
    let mut changes = Changes::none();
    changes.remove(RowKey::Grant(command.key, command.id));
    if let Some(key) = state.key(&command.key) {
        replace_key(&mut changes, key, crate::model::key::Key::raise_authz_revision);
        if needs_tombstone(state, key) {
            end_range(state, &mut changes, EndedGrants::only(command.key, command.id));
        }
    }
    Ok((Reply::Done, changes))
}
