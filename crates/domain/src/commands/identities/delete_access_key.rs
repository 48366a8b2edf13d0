//! DeleteAccessKey.

use crate::commands::Outcome;
use crate::model::identity::{AccessKey, AccessKeyStatus};
use crate::multi_region::identities::home_row::edit_home_row;
use crate::rules::identities::{home_access_key, may_revoke_while_fenced};
use crate::vocabulary::AccessKeyId;
use crate::{Changes, Reply, State};

/// Marks the access key as deleted and erases its secret. Does nothing if it is already deleted.
pub(crate) fn handle(state: &State, id: &AccessKeyId) -> Outcome {
    let held = match state.access_key(id) {
        Some(held) if may_revoke_while_fenced(state, &**held) => held,
        _ => home_access_key(state, id)?,
    };

    let mut changes = Changes::none();
    if held.status != AccessKeyStatus::Deleted {
        let access_key = AccessKey {
            status: AccessKeyStatus::Deleted,
            revision: held.revision.saturating_add(1),
            secret: None,
            disputes: Vec::new(),
            ..AccessKey::clone(held)
        };
        edit_home_row(state, &mut changes, access_key);
    }
    Ok((Reply::Done, changes))
}
