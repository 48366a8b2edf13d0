//! Applies the settings and import terms of keys, the grants and the blocks in a parcel. Only a stand-in
//! partner sends any.

use super::change_peer_key::apply_sent;
use super::sending::current_exchange;
use crate::commands::Outcome;
use crate::limits::{BLOCKS_MAX, IMPORT_TERMS_PER_KEY_MAX, PEER_BLOCK_TEXT_BYTES_MAX, PEER_BLOCKS_MAX};
use crate::model::identity::{Block, IdentityId};
use crate::model::key::KeyName;
use crate::model::multi_region::RecordId;
use crate::model::parcels::{AcceptParcel, ChangeKind, Exchange, KeyImportTerms};
use crate::model::peer_blocks::PeerBlock;
use crate::model::peer_keys::{KeyChange, PeerGrant, PeerKey};
use crate::model::rows::{Row, RowKey};
use crate::multi_region::keys::imports::accept_reported_terms;
use crate::{Changes, KmsError, Reply, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Applies a parcel, unless this region already has all of its changes.
pub(crate) fn handle(state: &State, parcel: &AcceptParcel) -> Outcome {
    let from = &parcel.from;
    let mut exchange = current_exchange(state, from)?;
    if exchange.incarnation != parcel.incarnation {
        return Err(KmsError::RegionNotPaired(from.clone()));
    }

    let mut changes = Changes::none();
    if parcel.through <= exchange.received {
        return Ok((Reply::Done, changes));
    }

    // After a gap, the missing parcel must still be accepted.
    if parcel.after <= exchange.received {
        exchange.received = parcel.through;
        if parcel.is_complete && !exchange.has_received_all {
            exchange.has_received_all = true;
            drop_former_grants(state, &exchange, &mut changes);
        }
    }

    store_keys(state, &exchange, parcel, &mut changes);
    store_blocks(state, parcel, &mut changes);
    merge_import_terms(state, parcel, &mut changes);
    changes.put(Row::Exchange(Arc::new(exchange)));

    // This is last, because it queues the results for the sender, which changes that row again.
    apply_sent(state, parcel, &mut changes)?;
    Ok((Reply::Done, changes))
}

/// Removes the grants from before a restore that the partner has not sent again. It may have revoked them since.
fn drop_former_grants(state: &State, exchange: &Exchange, changes: &mut Changes) {
    let present = (exchange.incarnation, exchange.own_incarnation);
    for row in state.peer_grants.values() {
        if row.region == exchange.peer && (row.incarnation, row.own_incarnation) != present {
            changes.remove(RowKey::PeerGrant(row.region.clone(), row.key, row.id));
        }
    }
}

fn store_keys(state: &State, exchange: &Exchange, parcel: &AcceptParcel, changes: &mut Changes) {
    let from = &parcel.from;
    for grant in &parcel.grants {
        changes.put(Row::PeerGrant(Arc::new(PeerGrant {
            region: from.clone(),
            key: grant.key,
            id: grant.id,
            grant: grant.clone(),
            incarnation: exchange.incarnation,
            own_incarnation: exchange.own_incarnation,
        })));
    }
    for ended in &parcel.ended_grants {
        changes.remove(RowKey::PeerGrant(from.clone(), ended.key, ended.id));
        if let Some(held) = state.peer_keys.get(&(from.clone(), ended.key)) {
            changes.put(Row::PeerKey(Arc::new(PeerKey {
                as_of: parcel.through,
                ..PeerKey::clone(held)
            })));
        }
    }

    for settings in &parcel.keys {
        changes.put(Row::PeerKey(Arc::new(PeerKey {
            region: from.clone(),
            change: remaining_change(state, parcel, settings),
            as_of: parcel.through,
            ..settings.clone()
        })));
    }
    for key in &parcel.deleted_keys {
        forget_key(state, parcel, *key, changes);
    }
}

/// Merges the terms of each protected key that the sender has a copy of. A dismissed sender is ignored,
/// because a returning owner may still list its copy.
fn merge_import_terms(state: &State, parcel: &AcceptParcel, changes: &mut Changes) {
    for KeyImportTerms { key, terms } in &parcel.import_terms {
        let is_holder = state.is_member(&parcel.from) && state.shares_revocations_with(&parcel.from, key);
        if is_holder && terms.len() <= IMPORT_TERMS_PER_KEY_MAX {
            accept_reported_terms(state, changes, (&parcel.from, parcel.incarnation), key, terms);
        }
    }
}

/// The part of the callers' change to a record that still applies on top of the partner's new settings.
fn remaining_change(state: &State, parcel: &AcceptParcel, settings: &PeerKey) -> Option<KeyChange> {
    let from = &parcel.from;
    let held = state.peer_keys.get(&(from.clone(), settings.key))?;
    let change = held.change.as_ref()?;

    let subject = (
        from.clone(),
        ChangeKind::ForLostRegion,
        RecordId::Key(settings.key),
    );
    let queued = state.queued_changes.get(&subject);
    if queued.is_some_and(|queued| queued.number <= parcel.received) {
        return None;
    }

    // A request that the callers here did not know of may take away what they have given.
    Some(if settings.requested > change.known {
        change.without_gifts()
    } else {
        change.clone()
    })
}

/// Removes what is known of a deleted copy. If this region has the key, it may still list that copy, so the record
/// stays, and refuses every call.
fn forget_key(state: &State, parcel: &AcceptParcel, key: KeyName, changes: &mut Changes) {
    let from = &parcel.from;
    for grant in state.peer_grants(from, key) {
        changes.remove(RowKey::PeerGrant(from.clone(), key, grant.id));
    }

    let Some(own) = state.key(&key) else {
        return changes.remove(RowKey::PeerKey(from.clone(), key));
    };
    let held = state.peer_keys.get(&(from.clone(), key));
    changes.put(Row::PeerKey(Arc::new(PeerKey {
        enabled: false,
        is_disabled_by_link: false,
        aliases: BTreeSet::new(),
        change: None,
        as_of: parcel.through,
        ..held.map_or_else(|| state.regional_settings(from, own), |held| PeerKey::clone(held))
    })));
}

fn store_blocks(state: &State, parcel: &AcceptParcel, changes: &mut Changes) {
    let from = &parcel.from;
    let copies_of = |of: IdentityId| {
        let copies = state.peer_blocks(from);
        copies.filter(move |copy| copy.block.of == of && copy.incarnation == parcel.incarnation)
    };

    for unblocked in &parcel.unblocked {
        for copy in copies_of(unblocked.of) {
            changes.remove(RowKey::PeerBlock(from.clone(), copy.tag));
        }

        // The sender also knew of its own earlier block, which this region may have adopted.
        let was_known = |own: &Block| {
            let is_adopted = copies_of(own.of).any(|copy| copy.block == *own);
            unblocked.lifted.contains(&own.since) || (is_adopted && !unblocked.lifted.is_empty())
        };
        if state.block(&unblocked.of).is_some_and(|own| was_known(own)) {
            changes.remove(RowKey::Block(unblocked.of));
        }
    }

    // Blocks that do not fit are left to the comparison of the whole lists, which status reports.
    let room = BLOCKS_MAX.saturating_sub(state.blocks().len());
    let room = room.min(PEER_BLOCKS_MAX.saturating_sub(state.peer_blocks(from).count()));
    let fits =
        |sent: &&PeerBlock| sent.block.reason.len() + sent.block.operator.len() <= PEER_BLOCK_TEXT_BYTES_MAX;

    for sent in parcel.blocks.iter().filter(fits).take(room) {
        let copy = PeerBlock {
            region: from.clone(),
            tag: sent.tag,
            incarnation: parcel.incarnation,
            block: Block {
                all_regions: false,
                ..sent.block.clone()
            },
            is_lifted: false,
        };
        if sent.block.all_regions && state.must_adopt(&copy) {
            changes.put(Row::Block(Arc::new(copy.block.clone())));
        }

        if copies_of(copy.block.of).all(|held| held.tag != copy.tag) {
            for replaced in copies_of(copy.block.of) {
                if sent.block.all_regions
                    && state
                        .block(&copy.block.of)
                        .is_some_and(|own| **own == replaced.block)
                {
                    changes.put(Row::Block(Arc::new(copy.block.clone())));
                }
                changes.remove(RowKey::PeerBlock(from.clone(), replaced.tag));
            }
            changes.put(Row::PeerBlock(Arc::new(copy)));
        }
    }
}
