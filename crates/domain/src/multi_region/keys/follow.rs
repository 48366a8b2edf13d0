//! Applies an accepted record: creates the replica, or updates this region's copy.

use super::incoming::{RecordView, refused};
use super::linking::follow_link;
use super::materials::{
    ShippedMaterials, add_materials, await_material, date_materials, follow_import, missing_material,
};
use super::protection::new_link;
use super::replica_set::{leave_primary_role, unacknowledged_replicas};
use super::reports::report_imports;
use super::tombstones::put_tombstone;
use crate::feature_level::{FAILOVER_RECORDS_LEVEL, PARCELS_LEVEL, TOMBSTONE_HISTORY_LEVEL};
use crate::model::key::{DeletionDeadline, Key, Revisions, Rotation};
use crate::model::multi_region::{
    AcceptOutcome, MultiRegion, ReplicaCreation, Role, SharedRecord, Tombstone,
};
use crate::model::rows::{Row, RowKey};
use crate::multi_region::merging::keys::with_own_edits;
use crate::recovery::entry::on_record_followed;
use crate::rules::keys::{count_authz_change, start_waiting_period};
use crate::rules::kmip::set_object;
use crate::rules::validation::check_text_bytes;
use crate::vocabulary::{Incarnation, KeyOrigin, Timestamp};
use crate::{Changes, State};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Creates the replica that the record requests in this region.
pub(crate) fn create_replica(
    state: &State,
    view: &RecordView<'_>,
    shipped: &ShippedMaterials<'_>,
    changes: &mut Changes,
) -> AcceptOutcome {
    let Some(creation) = view.creation else {
        return refused("the record has no parameters to create the replica");
    };
    if let Some(missing) = missing_material(state, view, shipped) {
        return refused(format!("key material {missing} has not arrived"));
    }

    let record = view.record;
    let mut key = new_replica(state, view, creation);
    if let Err(error) = check_text_bytes(&key) {
        return refused(error.to_string());
    }

    add_materials(state, changes, &mut key, shipped, view);
    follow(state, changes, &mut key, view, shipped.complete);

    if let Some(tombstone) = state.tombstone(&view.key) {
        // A primary that ships a new incarnation already knows that the earlier one was deleted.
        let mut tombstone = Tombstone {
            report_to: None,
            deleted_by: Vec::new(),
            ..(**tombstone).clone()
        };
        if state.has_level(TOMBSTONE_HISTORY_LEVEL) {
            // Only a region without a copy sends its tombstone's notices.
            tombstone.abandoned.clear();
        }
        put_tombstone(state, changes, tombstone);

        // Ending a notice removes its outbox row, which the new copy's first report shares.
        if state.has_level(PARCELS_LEVEL) {
            report_imports(state, changes, &mut key);
        }
    }

    changes.put(Row::Key(Arc::new(key)));
    AcceptOutcome::Adopted {
        stamp: record.stamp.clone(),
    }
}

/// Builds a replica in state Creating, which has no material and has not followed the record yet.
fn new_replica(state: &State, view: &RecordView<'_>, creation: &ReplicaCreation) -> Key {
    let record = view.record;
    Key {
        name: view.key,
        spec: record.spec,
        usage: record.usage,
        origin: record.origin,
        creation_date: record.creation_date,
        description: creation.description.clone(),
        policy: creation.policy.as_str().into(),
        tags: creation.tags.clone(),
        // No operation could enable a KMIP object.
        enabled: !creation.disabled || record.kmip.is_some(),
        deletion: None,
        rotation: Rotation::default(),
        current_material: None,
        import: (record.origin == KeyOrigin::External).then(Box::default),
        next_material_sequence: 0,
        store: None,
        kmip: None,
        multi_region: Some(Box::new(MultiRegion {
            role: Role::Replica,
            creating: true,
            link: record
                .owner()
                .map(|owner| new_link(state, &view.key, owner, record)),
            ..MultiRegion::first(record.stamp.epoch.clone(), view.replica_incarnation)
        })),
        revisions: Revisions::default(),
    }
}

/// Updates an existing copy from the record. A former primary becomes a replica.
pub(crate) fn follow_record(
    state: &State,
    view: &RecordView<'_>,
    shipped: &ShippedMaterials<'_>,
    held: &Key,
    changes: &mut Changes,
) -> AcceptOutcome {
    if let Some(missing) = missing_material(state, view, shipped) {
        return await_material(state, changes, held, view, shipped, &missing);
    }
    let mut key = held.clone();
    add_materials(state, changes, &mut key, shipped, view);
    leave_primary_role(changes, &mut key, shipped.time);
    follow(state, changes, &mut key, view, shipped.complete);
    await_merged_destroy(state, &mut key, view.record, shipped.time);
    count_authz_change(held, &mut key);
    if key != *held {
        changes.put(Row::Key(Arc::new(key)));
    }
    AcceptOutcome::Adopted {
        stamp: view.record.stamp.clone(),
    }
}

/// Suspends the waiting period of a KMIP object that only this copy has destroyed, until its primary has merged that.
/// If the primary stayed unreachable, this copy would otherwise be erased with the only record of the Destroy.
fn await_merged_destroy(state: &State, key: &mut Key, record: &SharedRecord, time: Timestamp) {
    let Some(shipped) = record.kmip.as_deref().filter(|_| state.has_level(PARCELS_LEVEL)) else {
        return;
    };
    if shipped.is_destroyed() {
        return start_waiting_period(key, time);
    }

    let is_destroyed = key
        .recorded_kmip_object()
        .is_some_and(|object| object.is_destroyed());
    if is_destroyed && let Some(deletion) = &mut key.deletion {
        deletion.deadline = DeletionDeadline::AwaitingReplicas;
        deletion.shown_date = None;
    }
}

/// Copies the record's shared state into `key`. `complete` means that no material is missing any more.
pub(super) fn follow(
    state: &State,
    changes: &mut Changes,
    key: &mut Key,
    view: &RecordView<'_>,
    complete: bool,
) {
    let held = state.key(&key.name);
    let record = held.map_or(Cow::Borrowed(view.record), |held| {
        with_own_edits(state, held, view.record)
    });
    let record = &*record;
    follow_rotation(key, record);

    if let Some(object) = &record.kmip {
        set_object(key, object);
    }
    if record.is_adopted && state.adoption(&key.name).is_none() {
        changes.put(Row::Adoption(Arc::new(key.name.into())));
    }

    date_materials(state, changes, &key.name, view);
    follow_link(state, changes, key, record);
    follow_history(state, key, record);
    super::disables::kmip::settle_report(state, key, &record.stamp);
    let has_dropped_bytes = follow_import(state, changes, key, record);

    let Some(multi_region) = &mut key.multi_region else {
        return;
    };
    let stops_creating = multi_region.creating && complete;
    let has_new_epoch = multi_region.epoch != record.stamp.epoch;
    if has_new_epoch && multi_region.epoch.region != record.stamp.epoch.region {
        changes.remove(RowKey::Outbox(multi_region.epoch.region.clone(), key.name.into()));
    }
    multi_region.creating &= !complete;
    follow_replication(state, multi_region, view);

    let must_report_again = on_record_followed(state, changes, key, view);
    let may_have_other_imports = has_dropped_bytes || key.is_protected_import();
    if may_have_other_imports || stops_creating || has_new_epoch || must_report_again {
        report_imports(state, changes, key);
    }
}

/// Copies the history of the settings that `key` has taken from the record.
fn follow_history(state: &State, key: &mut Key, record: &SharedRecord) {
    if !key.shares_settings() {
        return;
    }
    key.set_history(record.history.clone());

    if let Some(held) = state
        .key(&key.name)
        .filter(|held| held.disputes() != key.disputes())
    {
        key.revisions.authz = held.revisions.authz.saturating_add(1);
    }
}

/// Copies the record's rotation state and current material.
fn follow_rotation(key: &mut Key, record: &SharedRecord) {
    let rotation = Rotation {
        automatic: record.rotation_automatic,
        period_days: record.rotation_period_days,
        next_date: record.rotation_next_date,
        on_demand_count: record.on_demand_count,
        pending: record.pending.clone().map(Box::new),
    };
    if key.rotation != rotation || key.current_material != record.current_material {
        key.revisions.material = key.revisions.material.saturating_add(1);
    }

    key.rotation = rotation;
    key.current_material = record.current_material;
}

/// Copies the record's stamp, replica set and failover history.
fn follow_replication(state: &State, multi_region: &mut MultiRegion, view: &RecordView<'_>) {
    let record = view.record;
    multi_region.incarnation = view.replica_incarnation;
    multi_region.epoch = record.stamp.epoch.clone();
    multi_region.shared_revision = record.stamp.shared_revision;
    multi_region.epoch_promised = multi_region.epoch_promised.max(record.stamp.epoch.counter);

    let incarnations = record
        .replicas
        .iter()
        .map(|(name, incarnation)| (name, *incarnation));
    multi_region.replicas = unacknowledged_replicas(incarnations, &record.excluded);

    multi_region.takeovers.clone_from(&record.takeovers);
    multi_region.lost_home.clone_from(&record.lost_home);
    multi_region.lost_copies.clone_from(&record.lost_copies);
    multi_region.abandoned.clone_from(&record.abandoned);
    if state.has_level(FAILOVER_RECORDS_LEVEL) {
        multi_region.proofs = view.proofs.to_vec();
    }
}

/// Writes a tombstone for a replica that will not be created. The primary then removes that incarnation from
/// its replica set, and a new replica can be requested.
pub(crate) fn tombstone_uncreated_replica(state: &State, view: &RecordView<'_>, changes: &mut Changes) {
    if view.replica_incarnation != Incarnation::UNKNOWN {
        put_tombstone(
            state,
            changes,
            Tombstone {
                key: view.key,
                incarnation: view.replica_incarnation,
                stamp: view.record.stamp.clone(),
                report_to: None,
                deleted_at: state.log_time(),
                abandoned: BTreeMap::new(),
                proofs: Vec::new(),
                earlier: Vec::new(),
                deleted_by: Vec::new(),
            },
        );
    }
}
