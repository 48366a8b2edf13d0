//! Finds the keys that are pending deletion, although callers may still need them.
//!
//! A refused call shows that need, but a job that runs once a month may make none before the deletion. A recent use
//! therefore counts too.

use crate::refused_keys::{RefusalCause, RefusedKeys};
use crate::usage::KeyUsages;
use kms_domain::State;
use kms_domain::limits::PENDING_WINDOW_DAYS;
use kms_domain::model::key::{Key, KeyName};
use kms_domain::vocabulary::Timestamp;
use kms_proto::{DRILL_KEY_DESCRIPTION, RECENT_USE_DAYS};
use kms_raft::View;
use std::collections::BTreeMap;

/// The signs that a key is still needed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Need {
    /// The last use, if it was shortly before the deletion was scheduled.
    pub used_at: Option<Timestamp>,
    /// The newest call that the key has refused on this node.
    pub refused_at: Option<Timestamp>,
}

/// Returns the keys for which this node has such a sign.
pub fn needed_keys(
    refused: &RefusedKeys,
    usages: &KeyUsages,
    view: &View,
    now: Timestamp,
) -> BTreeMap<KeyName, Need> {
    let mut needed: BTreeMap<KeyName, Need> = BTreeMap::new();
    for refusal in refused.current(RefusalCause::Deletion, view, now) {
        needed.entry(refusal.key).or_default().refused_at = Some(refusal.at);
    }

    for key in view.state.keys_pending_deletion() {
        if let Some(at) = recent_use(&view.state, usages, key, now) {
            needed.entry(key.name).or_default().used_at = Some(at);
        }
    }
    needed
}

fn recent_use(state: &State, usages: &KeyUsages, key: &Key, now: Timestamp) -> Option<Timestamp> {
    let deletion = key.deletion.filter(|deletion| !deletion.is_final)?;
    if key.description == DRILL_KEY_DESCRIPTION {
        return None;
    }
    let flushed = state.key_usage(&key.name).map(|usage| usage.at);
    let used_at = flushed.max(usages.newest_of(&key.name).map(|usage| usage.at))?;

    // The waiting period of a primary starts only when those of its replicas have ended.
    let may_have_waited = key.name.key_id.is_multi_region() && !key.is_replica();
    let delay_days = if may_have_waited {
        *PENDING_WINDOW_DAYS.end()
    } else {
        0
    };

    // Counting back from the deletion date gives the same answer throughout the waiting period.
    let window_days = deletion.pending_window_days;
    let deleted_at = deletion.shown_date.unwrap_or(now.plus_days(window_days));
    (used_at.plus_days(RECENT_USE_DAYS + delay_days + window_days) >= deleted_at).then_some(used_at)
}
