//! UntagResource.

use crate::commands::Outcome;
use crate::model::command::UntagResource;
use crate::rules::keys::replace_key;
use crate::rules::validation::tag_keys_from_list;
use crate::{Changes, Operation, Reply, State, UsableKey};

/// Removes tags, ignoring those that do not exist.
pub(crate) fn handle(state: &State, command: &UntagResource) -> Outcome {
    let key = UsableKey::check(state, &command.key, Operation::UntagResource)?.key();
    let removed = tag_keys_from_list(&command.tag_keys)?;
    let mut tags = key.tags.clone();
    tags.retain(|tag, _| !removed.contains(tag));
    let mut changes = Changes::none();
    if tags != key.tags {
        replace_key(&mut changes, key, |key| {
            key.tags = tags;
            key.revisions.tags = key.revisions.tags.saturating_add(1);
            // Policy conditions can depend on tags.
            key.raise_authz_revision();
        });
    }
    Ok((Reply::Done, changes))
}
