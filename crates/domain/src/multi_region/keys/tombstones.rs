//! Replaces a key's tombstone without forgetting the copies that have ended.

use crate::feature_level::TOMBSTONE_HISTORY_LEVEL;
use crate::model::multi_region::Tombstone;
use crate::vocabulary::Incarnation;
use crate::{Changes, Row, RowKey, State};
use std::sync::Arc;

/// The most earlier incarnations that a tombstone remembers. Only its stamp protects older ones.
const EARLIER_MAX: usize = 64;

/// Writes a tombstone that also covers the incarnations of the previous one. Stamps alone cannot protect those, because
/// stamps from two sides of a split brain do not show which came first.
pub(crate) fn put_tombstone(state: &State, changes: &mut Changes, mut new: Tombstone) {
    let added = std::mem::take(&mut new.earlier);
    if state.has_level(TOMBSTONE_HISTORY_LEVEL) {
        let before = state.tombstone(&new.key);
        let ended = before
            .into_iter()
            .flat_map(|before| before.earlier.iter().chain([&before.incarnation]));
        for incarnation in ended.chain(&added) {
            if ![Incarnation::UNKNOWN, Incarnation::ALL].contains(incarnation) && !new.covers(*incarnation) {
                new.earlier.push(*incarnation);
            }
        }
        new.earlier.drain(..new.earlier.len().saturating_sub(EARLIER_MAX));
        let notified = before.into_iter().flat_map(|before| before.abandoned.keys());
        for peer in notified.filter(|peer| !new.abandoned.contains_key(peer)) {
            changes.remove(RowKey::Outbox(peer.clone(), new.key.into()));
        }
    }
    changes.put(Row::Tombstone(Arc::new(new)));
}
