//! Changes of a primary's set of replicas, and the way back from a hand-over that did not happen.

use super::materials::forget_holdings;
use super::rotation::complete_rotation_if_held;
use super::shared_change::shared_change;
use crate::feature_level::{LOST_COPIES_LEVEL, NEW_LIFE_LEVEL};
use crate::limits::REPLICAS_PER_KEY_MAX;
use crate::model::key::Key;
use crate::model::multi_region::{MultiRegion, Replica, ReplicaCreation, ReplicaPhase, Role};
use crate::model::rows::{Region, RowKey};
use crate::rules::keys::{count_authz_change, start_waiting_period};
use crate::state::LossStatus;
use crate::vocabulary::{Epoch, Incarnation, RegionName, Timestamp};
use crate::{Changes, State};
use std::collections::{BTreeMap, BTreeSet};

/// Adds a replica that is to be made: its region is told, and it is Creating until then.
pub(crate) fn ask_for_replica(
    state: &State,
    copy: &mut MultiRegion,
    region: &RegionName,
    incarnation: Incarnation,
    creation: ReplicaCreation,
) {
    let replica = Replica {
        incarnation,
        phase: ReplicaPhase::Creating,
        acknowledged: None,
        creation: Some(creation),
        imports_revision: 0,
        declined: None,
        excluded: false,
    };
    copy.replicas.insert(region.clone(), replica);
    copy.lost_copies.remove(region);
    copy.join_generation(state.generation());
}

/// Takes `gone` out of the replica set of the primary `key` and writes what follows from that: a rotation that waited
/// for it may complete, a hand-over to it is taken back, a deletion that waited for the last replica may start.
/// `time` is shown where a date is.
pub(crate) fn remove_replica(
    state: &State,
    changes: &mut Changes,
    region: &Region,
    held: &Key,
    gone: &RegionName,
    time: Timestamp,
) {
    let mut key = held.clone();
    let name = key.name;
    forget_holdings(state, changes, &key, gone);
    changes.remove(RowKey::Outbox(gone.clone(), name.into()));
    let Some(multi_region) = &mut key.multi_region else {
        return;
    };
    let removed = multi_region.replicas.remove(gone);
    let is_dismissed = state.loss_status(gone) == LossStatus::Dismissed && state.has_level(LOST_COPIES_LEVEL);
    // Never heard of in the region's new life, it was lost with the one before.
    let is_forgotten = |replica: &Replica| {
        replica.phase == ReplicaPhase::Active && replica.acknowledged.is_none() && state.loss(gone).is_some()
    };
    let is_forgotten =
        removed.is_some_and(|removed| is_forgotten(&removed)) && state.has_level(NEW_LIFE_LEVEL);
    if (is_dismissed || is_forgotten) && multi_region.lost_copies.len() < REPLICAS_PER_KEY_MAX {
        multi_region.lost_copies.insert(gone.clone());
    }
    let was_target = multi_region.handover.as_ref().is_some_and(|h| h.target == *gone);
    if was_target {
        resume_as_primary(&mut key, region);
    }
    complete_rotation_if_held(state, changes, &mut key, time);
    if !key.has_replicas() {
        start_waiting_period(&mut key, time);
    }
    count_authz_change(held, &mut key);
    shared_change(state, changes, key);
}

/// Takes back a hand-over whose target will never take it: this region is primary again, one epoch after the one offered, which
/// is promised to nobody.
pub(crate) fn resume_as_primary(key: &mut Key, region: &Region) {
    let Some(multi_region) = &mut key.multi_region else {
        return;
    };
    let Some(handover) = multi_region.handover.take() else {
        return;
    };
    multi_region.proofs.retain(|proof| proof.to != handover.epoch);
    multi_region.epoch = Epoch {
        counter: handover.epoch.counter.saturating_add(1),
        region: region.name.clone(),
        incarnation: region.incarnation,
    };
    multi_region.epoch_promised = multi_region.epoch_promised.max(multi_region.epoch.counter);
}

pub(crate) fn leave_primary_role(changes: &mut Changes, key: &mut Key, time: Timestamp) {
    let Some(multi_region) = &mut key.multi_region else {
        return;
    };
    if multi_region.role == Role::Replica {
        return;
    }
    for peer in multi_region.told() {
        changes.remove(RowKey::Outbox(peer.clone(), key.name.into()));
    }
    multi_region.role = Role::Replica;
    multi_region.handover = None;
    multi_region.proofs.clear();
    start_waiting_period(key, time);
}

/// The replicas as a copy knows them that has not heard from any. A hand-over waits until all are Active, so they are.
pub(crate) fn standing_of<'a>(
    incarnations: impl IntoIterator<Item = (&'a RegionName, Incarnation)>,
    excluded: &BTreeSet<RegionName>,
) -> BTreeMap<RegionName, Replica> {
    incarnations
        .into_iter()
        .map(|(name, incarnation)| {
            let replica = Replica {
                incarnation,
                phase: ReplicaPhase::Active,
                acknowledged: None,
                creation: None,
                imports_revision: 0,
                declined: None,
                excluded: excluded.contains(name),
            };
            (name.clone(), replica)
        })
        .collect()
}
