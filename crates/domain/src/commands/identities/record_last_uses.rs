//! Records when access keys and roles were last used.

use crate::commands::Outcome;
use crate::model::command::RecordLastUses;
use crate::model::identity::IdentityId;
use crate::model::last_use::{LAST_USES_PER_COMMAND_MAX, SERVICE_NAME_BYTES_MAX};
use crate::model::rows::Row;
use crate::vocabulary::IamKind;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Keeps the newest use of each access key and role, so batches may be repeated or reordered. Unknown
/// identities are skipped, which bounds these rows by the limits on identities.
pub(crate) fn handle(state: &State, command: &RecordLastUses) -> Outcome {
    let mut uses: Vec<_> = command.uses.iter().collect();
    if uses.len() > LAST_USES_PER_COMMAND_MAX
        || uses
            .iter()
            .any(|used| used.service.len() > SERVICE_NAME_BYTES_MAX)
    {
        return Err(KmsError::Validation(format!(
            "a command records at most {LAST_USES_PER_COMMAND_MAX} uses, with service names of at most \
             {SERVICE_NAME_BYTES_MAX} bytes"
        )));
    }
    // A later `put` of the same row replaces an earlier one.
    uses.sort_by_key(|used| used.at);
    let mut changes = Changes::none();
    for used in uses {
        let is_known = match &used.of {
            IdentityId::AccessKey(id) => state.access_key(id).is_some(),
            IdentityId::IamResource(id) => id.kind() == IamKind::Role && state.iam_resource(id).is_some(),
            IdentityId::Account(_) => false,
        };
        if is_known && state.last_use(&used.of).is_none_or(|stored| stored.at < used.at) {
            changes.put(Row::LastUse(Arc::new(used.clone())));
        }
    }
    Ok((Reply::Done, changes))
}
