//! Disables of all linked copies of a key, which any copy can start.
//!
//! The disable stays *pending* at that copy until the primary's record lists it. Stand-in partners fetch pending
//! disables from each other, and apply those that their own list lacks. Each therefore applies once, and wins over an
//! EnableKey that did not know of it.
//!
//! The replicas of a KMIP object fetch its Revoke and Destroy from each other in the same way. See [`kmip`].

pub(crate) mod kmip;

use super::shared_change::shared_change;
use crate::model::key::Key;
use crate::model::multi_region::SharedDisable;
use crate::model::rows::Row;
use crate::vocabulary::{RegionName, Timestamp};
use crate::{Changes, Effect, State};
use std::cmp::Reverse;
use std::sync::Arc;

/// Disables a linked copy on behalf of all copies. An active primary queues that for its replicas immediately.
pub(crate) fn disable_all_copies(state: &State, held: &Key, disables: &[SharedDisable]) -> Changes {
    let mut key = held.clone();
    let mut changes = Changes::none();

    if let Some(link) = key.link_mut() {
        merge(state, &mut link.disables, disables);
        link.is_disable_pending = true;
        link.has_disabled |= held.enabled && held.deletion.is_none();
    }
    if held.enabled {
        key.enabled = false;
        key.raise_authz_revision();
        changes.effect(Effect::Evict {
            key: key.name,
            material: None,
        });
    }

    if state.is_active_primary(held) {
        shared_change(state, &mut changes, key);
    } else {
        changes.put(Row::Key(Arc::new(key)));
    }
    changes
}

/// Whether `known` has each of `others`, or a newer disable of the same region.
pub(crate) fn covers(known: &[SharedDisable], others: &[SharedDisable]) -> bool {
    others.iter().all(|other| {
        let mut known = known.iter();
        known.any(|own| own.region == other.region && own.at >= other.at)
    })
}

/// Whether `others` has a disable that counts, and that `known` does not cover.
pub(crate) fn lacks_any(state: &State, known: &[SharedDisable], others: &[SharedDisable]) -> bool {
    others
        .iter()
        .any(|other| counts(state, other) && !covers(known, std::slice::from_ref(other)))
}

/// Keeps each region's newest disable of both lists.
pub(crate) fn keep_newest<'a>(
    known: &mut Vec<SharedDisable>,
    others: impl Iterator<Item = &'a SharedDisable>,
) {
    known.extend(others.cloned());
    known.sort_by_key(|disable| (disable.region.clone(), Reverse(disable.at)));
    known.dedup_by(|older, newer| older.region == newer.region);
}

/// Adds those of `others` that count.
pub(crate) fn merge(state: &State, known: &mut Vec<SharedDisable>, others: &[SharedDisable]) {
    keep_newest(known, others.iter().filter(|other| counts(state, other)));
}

/// Only this region and its peers count, which limits the list.
fn counts(state: &State, disable: &SharedDisable) -> bool {
    state.peer(&disable.region).is_some() || state.region().is_some_and(|own| own.name == disable.region)
}

/// Identifies a new disable of `region`, which is later than its previous one in `known`.
pub(crate) fn new_disable(region: &RegionName, known: &[SharedDisable], time: Timestamp) -> SharedDisable {
    let previous = known.iter().find(|disable| disable.region == *region);
    SharedDisable {
        region: region.clone(),
        at: previous.map_or(time, |previous| time.max(previous.at.plus_ms(1))),
    }
}
