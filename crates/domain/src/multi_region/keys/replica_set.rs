//! Changes to a primary's replica set, and the steps that end its role or cancel a handover.

use super::materials::forget_holdings;
use super::rotation::complete_rotation_if_held;
use super::shared_change::shared_change;
use crate::feature_level::{LOST_COPIES_LEVEL, READMISSION_LEVEL};
use crate::limits::REPLICAS_PER_KEY_MAX;
use crate::model::key::Key;
use crate::model::multi_region::{MultiRegion, Replica, ReplicaCreation, ReplicaPhase, Role};
use crate::model::rows::{Region, RowKey};
use crate::multi_region::outbox::mark_dirty;
use crate::rules::keys::{count_authz_change, start_waiting_period};
use crate::state::LossStatus;
use crate::vocabulary::{Epoch, Incarnation, RegionMap, RegionName, Timestamp, first_counter};
use crate::{Changes, State};
use std::collections::BTreeSet;

/// Adds a replica in the phase Creating. The caller must write the key as a shared change, which ships the
/// request.
pub(crate) fn request_replica(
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
        creation: Some(Box::new(creation)),
        imports_revision: 0,
        declined: None,
        excluded: false,
    };
    copy.replicas.insert(region.clone(), replica);
    copy.lost_copies.remove(region);
    copy.join_generation(state.generation());
}

/// Removes the replica in region `gone` from the primary `held`, and writes the key.
///
/// This may complete a rotation that waited for the replica, cancel a handover to it, or start the waiting
/// period of the primary's own deletion. `time` is used only for dates that are displayed.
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
    // If the replica has acknowledged nothing since its region was lost, it was lost with that region and not
    // deleted by its owner. Operators may then re-create it.
    let is_forgotten = |replica: &Replica| {
        replica.phase == ReplicaPhase::Active && replica.acknowledged.is_none() && state.loss(gone).is_some()
    };
    let is_forgotten =
        removed.is_some_and(|removed| is_forgotten(&removed)) && state.has_level(READMISSION_LEVEL);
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

/// Cancels a handover that its target will never accept. This region resumes one epoch above the offered one,
/// because the target has promised to refuse everything up to that.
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
    for peer in multi_region.record_recipients() {
        changes.remove(RowKey::Outbox(peer.clone(), key.name.into()));
    }
    multi_region.role = Role::Replica;
    multi_region.handover = None;
    multi_region.proofs.clear();
    start_waiting_period(key, time);
}

/// Builds replica entries that have acknowledged nothing yet. They start as Active, because a handover is
/// allowed only when all replicas are.
pub(crate) fn unacknowledged_replicas<'a>(
    incarnations: impl IntoIterator<Item = (&'a RegionName, Incarnation)>,
    excluded: &BTreeSet<RegionName>,
) -> RegionMap<Replica> {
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

/// The replication state of a key that has no other copy yet.
pub(crate) fn first_primary(state: &State, region: &Region, incarnation: Incarnation) -> MultiRegion {
    // Start in the current generation, so that an earlier loss of this region does not end the new epoch.
    let counter = first_counter(state.generation()).max(1);
    MultiRegion::first(
        Epoch {
            counter,
            region: region.name.clone(),
            incarnation: region.incarnation,
        },
        incarnation,
    )
}

/// Derives the incarnation of a replica that a log entry requests by itself. It needs only to be new, and no other entry
/// has this log index in the incarnation of the primary's region.
pub(crate) fn incarnation_at(copy: &MultiRegion, log_index: u64) -> Incarnation {
    Incarnation((u128::from_be_bytes(copy.epoch.incarnation.0) ^ u128::from(log_index)).to_be_bytes())
}

/// Removes the replica in region `gone` from the primary `held`, and queues a notice for that region.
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
    // Keep an earlier notice that is still unacknowledged. It blocks the record of any later replica in that
    // region, so the later replica was never created.
    copy.abandoned.entry(gone.clone()).or_insert(replica.incarnation);
    // Let operators re-create the replica later.
    if copy.lost_copies.len() < REPLICAS_PER_KEY_MAX {
        copy.lost_copies.insert(gone.clone());
    }
    remove_replica(state, changes, region, &key, gone, time);
    mark_dirty(state, changes, gone, key.name.into());
}
