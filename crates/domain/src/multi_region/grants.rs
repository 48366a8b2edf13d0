//! The grants of protected keys, which every copy of the key holds.
//!
//! A grant never changes: it is created once, and ends once. Copies therefore need no primary to agree. Each
//! sends what it learns to all others, and **an ended grant wins** over a live one, whichever arrives first.
//!
//! That requires a tombstone for as long as any backup has the grant. To keep their number bounded, a region gives
//! the grants of a key consecutive ids, and adjacent tombstones merge into one range. Only a live grant separates
//! two ranges of a series, however many grants have ended. A region starts a new series at a random id after a
//! restore, because it may have forgotten ids.

pub(crate) mod queue;
pub(crate) mod senders;

use crate::feature_level::{IDENTIFIED_STATUS_LEVEL, SHARED_GRANTS_LEVEL};
use crate::limits::{ENDED_RANGES_PER_KEY_MAX, GRANTS_PER_KEY_MAX};
use crate::model::grant::EndedGrants;
use crate::model::key::Key;
use crate::model::rows::{Row, RowKey};
use crate::multi_region::keys::protection::may_have_copies;
use crate::vocabulary::GrantId;
use crate::{Changes, State};
use std::sync::Arc;

/// Maximum number of tombstones on a key that is not converted. Its grants have random ids, so they never merge.
const UNCONVERTED_RANGES_PER_KEY_MAX: u64 = GRANTS_PER_KEY_MAX;

/// Whether the key's grants replicate.
pub(crate) fn has_shared_grants(state: &State, key: &Key) -> bool {
    key.owner().is_some() && state.has_level(SHARED_GRANTS_LEVEL)
}

/// Whether the end of a grant leaves a tombstone, because the key has copies or is about to be converted.
///
/// The keys of a protected account are converted in the background. A restored region may also have converted any key
/// after its backup. It learns of that while it is fenced, or when a partner is restored with an old copy.
pub(crate) fn needs_tombstone(state: &State, key: &Key) -> bool {
    if !state.is_convertible(key) {
        return has_shared_grants(state, key);
    }

    let may_be_converted = state.is_protected(key.name.account)
        || state.check_fence().is_err()
        || (may_have_copies(state, key) && state.has_level(IDENTIFIED_STATUS_LEVEL));
    may_be_converted
        && state.has_level(SHARED_GRANTS_LEVEL)
        && state.ended_range_count(&key.name) < UNCONVERTED_RANGES_PER_KEY_MAX
}

/// The id that continues this region's series of grants on a key, if there is one and the id is unused.
pub(crate) fn next_id(state: &State, key: &Key) -> Option<GrantId> {
    let id = key.link()?.last_grant?.next()?;
    is_unused(state, key, id).then_some(id)
}

/// Whether no live or ended grant of the key has this id.
pub(crate) fn is_unused(state: &State, key: &Key, id: GrantId) -> bool {
    state.grant(&key.name, &id).is_none() && state.ended_range(key.name, id).is_none()
}

/// Removes the live grants in a range, and merges it with the ranges that it overlaps or touches. Returns whether
/// there were any live grants, in which case the caller must invalidate the key's guards.
pub(crate) fn end_range(state: &State, changes: &mut Changes, range: EndedGrants) -> bool {
    let EndedGrants { key, first, last } = range;

    let mut has_revoked = false;
    for ((_, id), _) in state.grants.range((key, first)..=(key, last)) {
        changes.remove(RowKey::Grant(key, *id));
        has_revoked = true;
    }

    let mut merged = range;
    for other in neighbours(state, range) {
        merged.first = merged.first.min(other.first);
        merged.last = merged.last.max(other.last);
        changes.remove(RowKey::EndedGrants(key, other.first));
    }
    changes.put(Row::EndedGrants(Arc::new(merged)));

    has_revoked
}

/// The stored ranges that overlap or touch `range`, in descending order.
fn neighbours(state: &State, range: EndedGrants) -> impl Iterator<Item = EndedGrants> {
    let EndedGrants { key, first, last } = range;
    state
        .ended_grants_until(key, last.next().unwrap_or(last))
        .rev()
        .take_while(move |other| other.last.next().unwrap_or(other.last) >= first)
}

/// Whether a peer's valid range may be stored. The quota never stops one that revokes a live grant, or that needs no
/// row of its own.
pub(crate) fn has_room_for(state: &State, range: EndedGrants) -> bool {
    let EndedGrants { key, first, last } = range;
    state.ended_range_count(&key) < ENDED_RANGES_PER_KEY_MAX
        || state.grants.range((key, first)..=(key, last)).next().is_some()
        || neighbours(state, range).next().is_some()
}
