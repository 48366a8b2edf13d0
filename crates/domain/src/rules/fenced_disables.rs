//! The ordinary keys that a restored region disables while it is fenced.
//!
//! Such a key may have been protected since the backup, and a partner's record then replaces all its settings. The
//! region stores each of these disables as a lost revocation, which is hidden while the key stays disabled. The key's
//! conversion then tells it from a disable in the backup, and shares it.

use crate::feature_level::IDENTIFIED_STATUS_LEVEL;
use crate::model::key::{Key, KeyName};
use crate::model::lost_revocations::{LostRevocation, Revocation};
use crate::{Changes, Row, State};
use std::sync::Arc;

/// The rows of these disables are numbered from here. A restore numbers its own from 1, and nobody has applied those.
const FIRST_ID: u64 = 1_000_000;

/// The most keys that one log entry lists.
const LISTED_KEYS_MAX: usize = 10_000;

/// Whether a partner's record may replace the settings of this key before the fence is lifted.
pub(crate) fn may_be_replaced(state: &State, key: &Key) -> bool {
    state.check_fence().is_err() && state.is_convertible(key)
}

/// Records that a caller has disabled the key, if it [`may_be_replaced`].
pub(crate) fn remember_disable(state: &State, changes: &mut Changes, key: &Key) {
    let is_needed = state.has_level(IDENTIFIED_STATUS_LEVEL) && may_be_replaced(state, key);
    if is_needed && !is_disable_remembered(state, &key.name) {
        put_row(changes, next_id(state).max(FIRST_ID), key);
    }
}

/// Whether a caller has disabled the key since the restore.
pub(crate) fn is_disable_remembered(state: &State, key: &KeyName) -> bool {
    let mut rows = state.lost_revocations.range(FIRST_ID..);
    rows.any(|(_, row)| row.revocation == Revocation::Key(*key))
}

/// Adds a lost revocation for each disabled key that [`may_be_replaced`], because an earlier feature level did not
/// record which of them a caller has disabled. An operator decides about those that a partner's record enables.
pub(crate) fn list_unrecorded_disables(state: &State, changes: &mut Changes) {
    if state.check_fence().is_ok() {
        return;
    }

    let keys = state
        .keys()
        .filter(|key| !key.enabled && may_be_replaced(state, key));
    for (id, key) in (next_id(state)..).zip(keys.take(LISTED_KEYS_MAX)) {
        put_row(changes, id, key);
    }
}

/// The number that follows those of all lost revocations.
pub(crate) fn next_id(state: &State) -> u64 {
    let last = state.lost_revocations.get_max();
    last.map_or(1, |(id, _)| id.saturating_add(1))
}

fn put_row(changes: &mut Changes, id: u64, key: &Key) {
    let revocation = Revocation::Key(key.name);
    changes.put(Row::LostRevocation(Arc::new(LostRevocation {
        id,
        revocation,
        decision: None,
    })));
}
