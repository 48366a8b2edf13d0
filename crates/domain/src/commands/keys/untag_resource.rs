//! UntagResource.

use crate::commands::Outcome;
use crate::model::command::UntagResource;
use crate::model::setting::Setting;
use crate::rules::keys::replace_key;
use crate::rules::validation::tag_keys_from_list;
use crate::{Changes, Operation, Reply, State, UsableKey};

/// Removes tags, ignoring those that do not exist.
pub(crate) fn handle(state: &State, command: &UntagResource) -> Outcome {
    let key = UsableKey::check(state, &command.key, Operation::UntagResource)?.key();
    let mut changed = key.as_ref().clone();
    for tag in tag_keys_from_list(&command.tag_keys)? {
        changed.tags.remove(&tag);
        changed.close_disputes(&Setting::Tag(tag));
    }

    let mut changes = Changes::none();
    if changed != **key {
        replace_key(&mut changes, &changed, |key| {
            key.revisions.tags = key.revisions.tags.saturating_add(1);
            // Policy conditions can depend on tags.
            key.raise_authz_revision();
        });
    }
    Ok((Reply::Done, changes))
}
