//! TagResource.

use crate::commands::Outcome;
use crate::model::command::TagResource;
use crate::model::rows::Row;
use crate::model::setting::Setting;
use crate::rules::validation::{check_tags, check_text_bytes, tags_from_list};
use crate::{Changes, Operation, Reply, State, UsableKey};
use std::sync::Arc;

/// Adds tags, or replaces the values of existing ones.
pub(crate) fn handle(state: &State, command: &TagResource) -> Outcome {
    let held = UsableKey::check(state, &command.key, Operation::TagResource)?.key();
    let mut key = held.as_ref().clone();
    for (tag, value) in tags_from_list(&command.tags)? {
        key.close_disputes(&Setting::Tag(tag.clone()));
        key.tags.insert(tag, value);
    }
    check_tags(&key.tags)?;
    if key == **held {
        return Ok((Reply::Done, Changes::none()));
    }

    key.revisions.tags = key.revisions.tags.saturating_add(1);
    // Policy conditions can depend on tags.
    key.raise_authz_revision();
    check_text_bytes(&key)?;

    let mut changes = Changes::none();
    changes.put(Row::Key(Arc::new(key)));
    Ok((Reply::Done, changes))
}
