//! Links or unlinks this region's copy of a multi-Region key.

use crate::commands::Outcome;
use crate::limits::ALIASES_PER_KEY_MAX;
use crate::model::command::LinkKey;
use crate::model::key::Key;
use crate::model::multi_region::Link;
use crate::model::rows::Row;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::rotation::check_active_primary;
use crate::rules::validation::check_text_bytes;
use crate::{Changes, KmsError, Reply, State};
use std::sync::Arc;

/// Sets the link. A linked replica follows its primary from the next record on. A primary ships a new record,
/// even if it was already linked.
pub(crate) fn handle(state: &State, command: &LinkKey) -> Outcome {
    let (held, arn) = state.existing_key(&command.key)?;
    held.check_not_kmip(&arn)?;
    if !held.name.key_id.is_multi_region() {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} is not a multi-Region key."
        )));
    }

    let mut key = Key::clone(held);
    let mut changes = Changes::none();
    // Unlinking is always possible locally, even while the copy cannot change shared state.
    if held.is_replica() || !(command.links || state.is_active_primary(held)) {
        key.set_link(command.links.then(|| held.link().cloned().unwrap_or_default()));
        changes.put(Row::Key(Arc::new(key)));
        return Ok((Reply::Done, changes));
    }

    check_active_primary(state, held, &arn)?;
    if !state.is_active_primary(held) {
        return Err(KmsError::KeyUnavailable(arn));
    }

    key.set_link(command.links.then(|| {
        Link {
            in_force: true,
            aliases: state
                .aliases_of_key(&held.name)
                .take(ALIASES_PER_KEY_MAX)
                .cloned()
                .collect(),
            enabled: held.enabled,
            has_disabled: false,
            ..held.link().cloned().unwrap_or_default()
        }
    }));
    check_text_bytes(&key)?;

    let reply = shared_change(state, &mut changes, key);
    Ok((reply, changes))
}
