//! Puts a deleted key back, from its last state in the backup store.
//!
//! The deleted incarnation stays deleted. A key that other regions may know returns as the primary of a new one, in an
//! epoch above that of every tombstone, so the ordinary rules of replication reject late messages about its deletion.

mod checks;
mod sites;

use crate::commands::Outcome;
use crate::commands::kmip::{request_copies, revived};
use crate::model::backup::RecoverKey;
use crate::model::history::History;
use crate::model::key::{ImportTerm, Key, KeyName, Material};
use crate::model::kmip::KmipObject;
use crate::model::multi_region::{Link, Tombstone};
use crate::model::rows::Region;
use crate::model::setting::Setting;
use crate::multi_region::keys::disables::{merge, new_disable};
use crate::multi_region::keys::imports::add_term;
use crate::multi_region::keys::protection::convert;
use crate::multi_region::keys::replica_set::first_primary;
use crate::multi_region::keys::shared_change::shared_change;
use crate::multi_region::keys::tombstones::put_tombstone;
use crate::rules::region::{check_wrapping_key, current_region};
use crate::vocabulary::{Incarnation, RegionSet};
use crate::{Changes, Reply, Row, State};
use sites::may_be_known_elsewhere;
use std::sync::Arc;

/// Writes the key, disabled, and all its materials. `keep_protected` then requests the partners' copies.
pub(crate) fn handle(state: &State, command: &RecoverKey) -> Outcome {
    let region = current_region(state)?;
    state.check_recovery(command)?;

    let mut changes = Changes::none();
    for material in &command.materials {
        for wrapped in material.wrapped_parts() {
            check_wrapping_key(state, wrapped)?;
        }
        changes.put(Row::Material(Arc::new(Material {
            held_by: RegionSet::default(),
            ..material.clone()
        })));
    }

    let mut key = recovered_row(state, region, command);
    let key_id = key.name.key_id;
    if key_id.is_multi_region() {
        withdraw_notices(state, &mut changes, &key.name);
    }

    if let Some(object) = recovered_object(state, &command.key) {
        // Only the object's own flag withholds it, because no operation could enable its key.
        key.enabled = true;
        request_copies(state, &mut key, object, command.incarnation);
        shared_change(state, &mut changes, key);
    } else {
        changes.put(Row::Key(Arc::new(key)));
    }
    Ok((Reply::KeyCreated { key_id }, changes))
}

/// Builds the key's row, without any replica.
fn recovered_row(state: &State, region: &Region, command: &RecoverKey) -> Key {
    let deleted = &command.key;
    let mut key = Key {
        enabled: false,
        deletion: None,
        multi_region: None,
        ..deleted.clone()
    };
    // The prepared material of an unfinished rotation returns too, but only decrypts.
    key.rotation.pending = None;

    if key.name.key_id.is_multi_region() {
        key.multi_region = Some(Box::new(first_primary(state, region, command.incarnation)));
        key.set_link(deleted.link_in_force().map(|_| Link {
            in_force: true,
            ..Link::default()
        }));
    } else if may_be_known_elsewhere(state, deleted) {
        key = convert(state, region, &key);
        // A successor recovers the key under its owner's ARN.
        if let Some((link, owner)) = key.link_mut().zip(deleted.owner()) {
            link.owner = Some(owner.clone());
        }
    }

    begin_incarnation(state, &mut key, command);
    if key.shares_settings() || deleted.history().is_some() {
        inherit_restrictions(state, region, &mut key, deleted);
    }
    await_imports(state, &mut key, &command.materials);
    key
}

/// Stamps the key above all its earlier records. Those that a restore has made this region forget belong to
/// an earlier generation than the new primary.
fn begin_incarnation(state: &State, key: &mut Key, command: &RecoverKey) {
    let tombstone = state.tombstone(&key.name).map(|ended| ended.stamp.clone());
    let last_record = command.key.multi_region.as_ref().map(|copy| copy.stamp());
    let Some(copy) = &mut key.multi_region else {
        return;
    };

    // A restore may also have discarded the resolution that began a record's generation.
    let generation = copy.epoch.generation();
    for stamp in tombstone.into_iter().chain(last_record) {
        if stamp.epoch.generation() == generation {
            copy.epoch.counter = copy.epoch.counter.max(stamp.epoch.counter);
        }
        copy.shared_revision = copy.shared_revision.max(stamp.shared_revision);
    }

    copy.incarnation = command.incarnation;
    copy.epoch.counter = copy.epoch.counter.saturating_add(1);
    copy.epoch_promised = copy.epoch.counter;
    copy.shared_revision = copy.shared_revision.saturating_add(1);

    // A site that missed a failover or a handover still needs its proofs. A handover that was only offered is void.
    if let Some(deleted) = &command.key.multi_region {
        let completed = deleted.proofs.iter().filter(|proof| proof.to <= deleted.epoch);
        copy.proofs = completed.cloned().collect();
    }
}

/// Keeps the disables and disputes of the deleted key. The recovery supersedes all its edits, so a copy from
/// an old backup has none to merge.
fn inherit_restrictions(state: &State, region: &Region, key: &mut Key, deleted: &Key) {
    if let Some((link, earlier)) = key.link_mut().zip(deleted.link()) {
        link.disables = vec![new_disable(&region.name, &earlier.disables, state.log_time())];
        merge(state, &mut link.disables, &earlier.disables);
    }

    let mut history = History {
        base: key.edit_revision(),
        ..deleted.version().history
    };
    history
        .disputes
        .retain(|dispute| !matches!(dispute.setting, Setting::Alias(_)));
    key.set_history(Some(history.shared()));
}

/// Leaves an imported key as if its owner had deleted every material. The terms keep a restored successor from sending
/// the bytes.
fn await_imports(state: &State, key: &mut Key, materials: &[Material]) {
    let Some(import) = &mut key.import else {
        return;
    };
    let ids = || materials.iter().map(|material| material.material_id);

    import.absent = ids().filter(|id| Some(*id) != import.pending).collect();
    for id in ids() {
        add_term(state, key, id, ImportTerm::DELETED);
    }
}

/// Returns the KMIP object as its recovery leaves it, if the key is one.
fn recovered_object(state: &State, deleted: &Key) -> Option<KmipObject> {
    let mut object = revived(
        state,
        &deleted.name,
        deleted.recorded_kmip_object()?,
        state.log_time(),
    );
    object.is_disabled = true;
    object.regions.extend(state.region().map(|own| own.name.clone()));
    Some(object)
}

/// Stops telling other regions that a multi-Region key is gone. Those that have yet to learn it have no copy, so a
/// region that is down need not delay the recovery.
fn withdraw_notices(state: &State, changes: &mut Changes, name: &KeyName) {
    if let Some(ended) = state.tombstone(name).filter(|ended| !ended.abandoned.is_empty()) {
        let mut ended = Tombstone::clone(ended);
        ended.abandoned.clear();
        put_tombstone(state, changes, ended);
    }
}

impl State {
    /// Builds the command that recovers a key as this earlier state has it. The caller must wrap its
    /// materials under the running region's wrapping key.
    pub fn recovery_of(&self, name: &KeyName, incarnation: Incarnation) -> Option<RecoverKey> {
        Some(RecoverKey {
            key: Key::clone(self.key(name)?),
            materials: self
                .materials_of(*name, 0)
                .map(|row| without_imported_bytes(row))
                .collect(),
            incarnation,
            survived_destruction: self.last_destruction(),
        })
    }
}

/// Imported bytes never return, because their owner decides where they exist. Their commitment lets the owner import
/// them again.
fn without_imported_bytes(material: &Material) -> Material {
    let mut material = material.clone();
    if let Some(imported) = &mut material.imported {
        imported.expires = None;
        imported.imported_in.clear();
        material.wrapped = None;
        material.revision = material.revision.saturating_add(1);
    }
    material
}
