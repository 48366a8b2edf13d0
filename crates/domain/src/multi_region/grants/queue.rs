//! Keeps the outbox in line with the grants of protected keys, and with the regions that hold those keys.
//!
//! A new copy needs all of a key's grants, which can be too many for one log entry. The outbox therefore gets a single
//! entry that stands for them, and this and the following log entries each queue one page.

use super::has_shared_grants;
use crate::feature_level::SHARED_GRANTS_LEVEL;
use crate::limits::GRANTS_QUEUED_PER_ENTRY_MAX;
use crate::model::key::{Key, KeyName};
use crate::model::multi_region::RecordId;
use crate::model::rows::{OutboxRow, Row, RowKey};
use crate::multi_region::outbox::mark_dirty;
use crate::rules::keys::key_after;
use crate::state::copies::is_known_to_hold;
use crate::vocabulary::{Epoch, GrantId, Incarnation, RegionName};
use crate::{Changes, State};
use std::sync::Arc;

/// Runs after every command, so that none can forget a grant or a copy.
pub(crate) fn queue_changed_grants(state: &State, changes: &mut Changes) {
    if !state.has_level(SHARED_GRANTS_LEVEL) {
        return;
    }

    let protected = changes.keys_mut().filter(|key| key.owner().is_some());
    let keys: Vec<Arc<Key>> = protected.map(|key| Arc::clone(key)).collect();
    for key in keys {
        follow_holders(state, changes, &key);
    }

    for peer in state.sites() {
        queue_next_page(state, changes, &peer.name);
    }

    for (record, exists) in changes.grant_records() {
        let key = record
            .key_of_grants()
            .and_then(|name| key_after(state, changes, &name));
        for peer in state.sites() {
            if !exists {
                changes.remove(RowKey::Outbox(peer.name.clone(), record));
            } else if key
                .as_ref()
                .is_some_and(|key| receives_grants(state, key, &peer.name))
            {
                mark_dirty(state, changes, &peer.name, record);
            }
        }
    }
}

/// Queues all of a key's grants for each copy that may be new, and drops the entries of copies that are gone.
fn follow_holders(state: &State, changes: &mut Changes, key: &Key) {
    let held = state.key(&key.name);
    for peer in state.sites() {
        let before = held.and_then(|held| copy_in(state, held, &peer.name));
        match copy_in(state, key, &peer.name) {
            after if after == before => {}
            Some(_) => queue_all_grants(state, changes, key.name, &peer.name),
            None => {
                for row in state.queued_grants(&peer.name, key.name) {
                    changes.remove(RowKey::Outbox(peer.name.clone(), row.record));
                }
            }
        }
    }
}

/// Identifies the copy in `peer`, if it receives grants. A replica does not know the incarnation of the primary's
/// copy, so every new epoch counts as a new copy.
fn copy_in<'a>(state: &State, key: &'a Key, peer: &RegionName) -> Option<(&'a Epoch, Option<Incarnation>)> {
    let copy = key.multi_region.as_deref()?;
    let incarnation = copy.replicas.get(peer).map(|replica| replica.incarnation);
    receives_grants(state, key, peer).then_some((&copy.epoch, incarnation))
}

/// Whether this region sends the key's grants to `peer`.
pub(crate) fn receives_grants(state: &State, key: &Key, peer: &RegionName) -> bool {
    has_shared_grants(state, key) && state.shares_grants_with(peer) && has_protected_copy(key, peer)
}

fn has_protected_copy(key: &Key, peer: &RegionName) -> bool {
    let copy = key.multi_region.as_deref();
    key.owner().is_some() && !key.was_destroyed() && copy.is_some_and(|copy| is_known_to_hold(copy, peer))
}

/// Queues the live and ended grants of one key for `peer`.
pub(crate) fn queue_all_grants(state: &State, changes: &mut Changes, key: KeyName, peer: &RegionName) {
    if state.grant_count_on(&key) > 0 || state.ended_range_count(&key) > 0 {
        mark_dirty(
            state,
            changes,
            peer,
            RecordId::RemainingGrants(key, GrantId::FIRST),
        );
    }
}

/// Gives the next of the remaining grants their own outbox entries. Their receipts, or else a pulse, cause the log
/// entry for the page after that.
pub(crate) fn queue_next_page(state: &State, changes: &mut Changes, peer: &RegionName) {
    let entry = |record: RecordId| RowKey::Outbox(peer.clone(), record);
    let mut remaining: Vec<RecordId> = state
        .remaining_grants_from(peer, KeyName::FIRST)
        .map(|row| row.record)
        .filter(|record| changes.pending(&entry(*record)).is_none())
        .take(GRANTS_QUEUED_PER_ENTRY_MAX)
        .collect();
    remaining.extend(changes.remaining_grants(peer));

    let mut queued = 0;
    for record in remaining {
        let RecordId::RemainingGrants(name, first) = record else {
            continue;
        };
        let stored = state.outbox_row(peer, &record);
        let since = stored.map_or(state.log_time(), |row| row.since);
        changes.remove(entry(record));
        if !key_after(state, changes, &name).is_some_and(|key| has_protected_copy(&key, peer)) {
            continue;
        }

        for (id, next) in state.grant_records_from(name, first) {
            if queued == GRANTS_QUEUED_PER_ENTRY_MAX {
                // The new entry keeps the time of the old one, so that the reported lag is correct.
                changes.put(Row::Outbox(Arc::new(OutboxRow {
                    peer: peer.clone(),
                    record: RecordId::RemainingGrants(name, id),
                    since,
                    refusal: None,
                })));
                return;
            }
            mark_dirty(state, changes, peer, next);
            queued += 1;
        }
    }
}

/// Queues the grants of all keys that `peer` holds, when both regions have reached the feature level.
pub(crate) fn start_sharing_grants(state: &State, changes: &mut Changes, peer: &RegionName) {
    for key in state.keys().filter(|key| has_protected_copy(key, peer)) {
        queue_all_grants(state, changes, key.name, peer);
    }
}

/// Whether a primary holds a record about grants back until the peer has acknowledged their key. A revocation is
/// tried once before that, because the peer may be using an older copy.
pub(crate) fn waits_for_key(state: &State, row: &OutboxRow) -> bool {
    if matches!(row.record, RecordId::EndedGrants(..)) && row.refusal.is_none() {
        return false;
    }
    let Some(key) = row.record.key_of_grants().and_then(|name| state.key(&name)) else {
        return false;
    };

    let replica = key
        .multi_region
        .as_deref()
        .and_then(|copy| copy.replicas.get(&row.peer));
    state.has_role(key) && replica.is_some_and(|replica| replica.acknowledged.is_none())
}
