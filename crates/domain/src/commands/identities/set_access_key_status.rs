//! Enables or disables an access key.

use crate::commands::Outcome;
use crate::model::command::SetAccessKeyStatus;
use crate::model::identity::{AccessKey, AccessKeyStatus, IdentityId};
use crate::multi_region::identities::deactivations::Status;
use crate::multi_region::identities::home_row::edit_home_row;
use crate::rules::identities::{home_access_key, may_revoke_while_fenced};
use crate::{Changes, KmsError, Reply, State};

/// Sets the status, which ends a dispute about it.
pub(crate) fn handle(state: &State, command: &SetAccessKeyStatus) -> Outcome {
    let held = match state.access_key(&command.id) {
        Some(held) if !command.enabled && may_revoke_while_fenced(state, &**held) => held,
        _ => home_access_key(state, &command.id)?,
    };

    if held.status == AccessKeyStatus::Deleted {
        return Err(KmsError::IdentityNotFound(IdentityId::AccessKey(command.id)));
    }
    let status = if command.enabled {
        AccessKeyStatus::Active
    } else {
        AccessKeyStatus::Inactive
    };

    let deactivations = Status::from(&**held).after_call(state, command.enabled);

    let mut changes = Changes::none();
    if held.status != status || held.deactivations != deactivations {
        let access_key = AccessKey {
            status,
            revision: held.revision.saturating_add(1),
            deactivations,
            disputes: Vec::new(),
            ..AccessKey::clone(held)
        };
        edit_home_row(state, &mut changes, access_key);
    }
    Ok((Reply::Done, changes))
}
