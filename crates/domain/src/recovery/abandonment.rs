//! A replica that was given up: its key goes on as if it were not there, also when the key is deleted. Should that copy be there after
//! all, it is told, and ends after a waiting period in which an operator may object.

use crate::feature_level::FORGOTTEN_LEVEL;
use crate::limits::{PENDING_WINDOW_DAYS_DEFAULT, REPLICAS_PER_KEY_MAX};
use crate::model::key::{Deletion, Key, KeyName};
use crate::model::multi_region::{AcceptOutcome, Receipt, Role, ShipmentBody, Tombstone};
use crate::model::protocol_text::{RetryReason, StoredReason};
use crate::model::recovery::Abandonment;
use crate::model::rows::{Region, Row, RowKey};
use crate::multi_region::keys::epoch_chain::links;
use crate::multi_region::keys::incoming::refused;
use crate::multi_region::keys::replica_set::{leave_primary_role, remove_replica, standing_of};
use crate::multi_region::keys::shared_change::shared_change;
use crate::multi_region::outbox::{mark_dirty, push_back};
use crate::rules::keys::count_authz_change;
use crate::vocabulary::{Epoch, Incarnation, RegionName, Timestamp};
use crate::{Changes, State};
use std::sync::Arc;

/// Takes a replica out of the set of a key for which this region decides, and remembers to tell it.
pub(crate) fn abandon_replica(
    state: &State,
    changes: &mut Changes,
    region: &Region,
    held: &Key,
    gone: &RegionName,
    time: Timestamp,
) {
    let mut key = held.clone();
    let Some(copy) = &mut key.multi_region else {
        return;
    };
    let Some(replica) = copy.replicas.get(gone) else {
        return;
    };
    // As long as an earlier one there has not been told, this one was never made.
    copy.abandoned.entry(gone.clone()).or_insert(replica.incarnation);
    // It can be made again.
    if copy.lost_copies.len() < REPLICAS_PER_KEY_MAX {
        copy.lost_copies.insert(gone.clone());
    }
    remove_replica(state, changes, region, &key, gone, time);
    mark_dirty(state, changes, gone, key.name.into());
}

/// What a region is told that had a replica which was given up.
pub(crate) fn abandonment_for<S>(state: &State, peer: &RegionName, key: &KeyName) -> Option<ShipmentBody<S>> {
    let copy = state.key(key).map(|key| key.multi_region.as_ref());
    let (incarnation, stamp, proofs) = match copy {
        Some(copy) => {
            let copy = copy.filter(|copy| copy.role == Role::Primary)?;
            (copy.abandoned.get(peer)?, copy.stamp(), &copy.proofs)
        }
        None => {
            let tombstone = state.tombstone(key)?;
            let life = tombstone.abandoned.get(peer)?;
            (life, tombstone.stamp.clone(), &tombstone.proofs)
        }
    };
    Some(ShipmentBody::Abandoned(Box::new(Abandonment {
        incarnation: *incarnation,
        stamp,
        proofs: proofs.clone(),
    })))
}

/// What this region answers when it is told that its copy was given up. Whoever says so has to be the one that decides for the key.
pub(crate) fn accept_abandonment(
    state: &State,
    from: &RegionName,
    key: &KeyName,
    told: &Abandonment,
    time: Timestamp,
    changes: &mut Changes,
) -> AcceptOutcome {
    let gone = AcceptOutcome::Gone {
        incarnation: told.incarnation,
    };
    let held = state
        .key(key)
        .and_then(|key| Some((key, key.multi_region.as_ref()?)));
    let Some((held, copy)) = held else {
        bury(state, key, told, changes);
        return gone;
    };
    let is_meant = told.incarnation == copy.incarnation || told.incarnation == Incarnation::UNKNOWN;
    if !is_meant {
        return gone;
    }
    if told.stamp < copy.stamp() {
        return AcceptOutcome::Stale { stamp: copy.stamp() };
    }
    let next = &told.stamp.epoch;
    let is_known = next.generation() <= state.generation();
    if next.region != *from || !is_known || !links(state, state.believed_epoch(copy), next, &told.proofs) {
        return refused(format!("{from} is not known here to decide for the key"));
    }
    let mut key = held.as_ref().clone();
    if copy.role == Role::Primary && state.ended_by(&copy.epoch).is_none() {
        match copy.handover.as_ref().map(|handover| &handover.epoch) {
            Some(offered) if offered <= next && state.has_level(FORGOTTEN_LEVEL) => {
                finish_move(changes, &mut key, offered, time);
            }
            _ => return refused("this copy is the primary"),
        }
    }
    if held.deletion.is_none() {
        key.deletion = Some(Deletion::after_days(PENDING_WINDOW_DAYS_DEFAULT, time));
    }
    if key != **held {
        count_authz_change(held, &mut key);
        changes.put(Row::Key(Arc::new(key)));
    }
    gone
}

/// The role that this copy offered was taken. No record will say so, since it was given up before one arrived.
fn finish_move(changes: &mut Changes, key: &mut Key, offered: &Epoch, time: Timestamp) {
    let before = key.multi_region.clone();
    leave_primary_role(changes, key, time);
    let Some((copy, before)) = key.multi_region.as_mut().zip(before) else {
        return;
    };
    let others = before
        .replicas
        .iter()
        .filter(|(region, _)| **region != offered.region);
    let others = others.map(|(region, replica)| (region, replica.incarnation));
    let lives = others.chain([(&before.epoch.region, before.incarnation)]);
    copy.replicas = standing_of(lives, &before.excluded());
    copy.epoch = offered.clone();
    copy.epoch_promised = copy.epoch_promised.max(offered.counter);
    copy.proofs = before.proofs;
}

/// That life does not begin any more, either: the record that makes it may still be on its way.
fn bury(state: &State, key: &KeyName, told: &Abandonment, changes: &mut Changes) {
    let before = state.tombstone(key);
    if before.is_none_or(|before| before.stamp < told.stamp) {
        changes.put(Row::Tombstone(Arc::new(Tombstone {
            key: *key,
            incarnation: told.incarnation,
            stamp: told.stamp.clone(),
            tell: None,
            deleted_at: state.log_time(),
            abandoned: before.map(|before| before.abandoned.clone()).unwrap_or_default(),
            proofs: before.map(|before| before.proofs.clone()).unwrap_or_default(),
        })));
    }
}

/// Notes what a region has answered that was told so. Says whether the receipt was about that.
pub(crate) fn note_abandonment_told(state: &State, receipt: &Receipt, changes: &mut Changes) -> bool {
    let (from, name) = (&receipt.from, &receipt.key);
    let is_told = |life: Option<&Incarnation>| life == Some(&receipt.incarnation);
    let key = state.key(name);
    let copy = key.and_then(|key| key.multi_region.as_ref());
    let tombstone = state.tombstone(name).filter(|_| key.is_none());
    let concerns = copy.is_some_and(|copy| copy.role == Role::Primary && is_told(copy.abandoned.get(from)))
        || tombstone.is_some_and(|ended| is_told(ended.abandoned.get(from)));
    if !concerns {
        return false;
    }
    match &receipt.outcome {
        AcceptOutcome::Gone { .. } => {}
        // A region that is too old to hear of a key's end has no copy that would live on: it is not pressed.
        AcceptOutcome::Refused { .. } if receipt.incarnation == Incarnation::ALL => {}
        AcceptOutcome::Refused { .. } => {
            let reason = StoredReason::from_receipt(receipt);
            push_back(state, from, &(*name).into(), reason, changes);
            return true;
        }
        _ => {
            let reason = RetryReason::AbandonmentNotAccepted.into();
            push_back(state, from, &(*name).into(), reason, changes);
            return true;
        }
    }
    let mut is_replica = false;
    if let Some(key) = key {
        let mut key = key.as_ref().clone();
        if let Some(copy) = &mut key.multi_region {
            copy.abandoned.remove(from);
            // One that was asked for anew is told next.
            is_replica = copy.replicas.contains_key(from);
        }
        // That region takes nothing more that is as old as the end of the former replica.
        match is_replica {
            true => drop(shared_change(state, changes, key)),
            false => changes.put(Row::Key(Arc::new(key))),
        }
    } else if let Some(tombstone) = tombstone {
        let mut tombstone = tombstone.as_ref().clone();
        tombstone.abandoned.remove(from);
        changes.put(Row::Tombstone(Arc::new(tombstone)));
    }
    if !is_replica {
        changes.remove(RowKey::Outbox(from.clone(), (*name).into()));
    }
    true
}
