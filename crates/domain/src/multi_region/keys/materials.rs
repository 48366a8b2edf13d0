//! Stores the key materials that arrive with a record, and tracks which regions hold each material.

use super::imports::accept_imports;
use super::incoming::{RecordView, refused};
use crate::feature_level::RESENT_MATERIALS_LEVEL;
use crate::model::key::{Import, Imported, Key, KeyName, Material, WrappedMaterial};
use crate::model::multi_region::{AcceptOutcome, KnownMaterial, MaterialInRecord, Receipt, SharedRecord};
use crate::model::rows::Row;
use crate::rules::materials::{material_after, remove_material};
use crate::vocabulary::{Incarnation, KeyOrigin, MaterialId, RegionName, RegionSet, Timestamp};
use crate::{Changes, State};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The key materials that arrive with a record.
pub(crate) struct ShippedMaterials<'a> {
    /// The materials, already wrapped with this region's wrapping key.
    pub(crate) materials: &'a [MaterialInRecord<WrappedMaterial>],
    /// Whether the sender has no further materials for this region.
    pub(crate) complete: bool,
    /// The proposer's clock. It is used only for dates that are displayed.
    pub(crate) time: Timestamp,
}

/// Stores the shipped materials that are new here. An existing material is never overwritten.
///
/// For an imported key, commitments arrive. Those that the record does not list were deleted, and are
/// skipped. The bytes of a protected key follow the rules in [`super::imports`].
pub(crate) fn add_materials(
    state: &State,
    changes: &mut Changes,
    key: &mut Key,
    shipped: &ShippedMaterials<'_>,
    view: &RecordView<'_>,
) {
    for brought in shipped.materials {
        let import = view.record.import.as_ref();
        let is_deleted = import.is_some_and(|import| !import.materials.contains(&brought.material_id));
        if is_deleted || material_after(state, changes, &key.name, &brought.material_id).is_some() {
            continue;
        }
        let (wrapped, imported) = match key.origin {
            KeyOrigin::External => (None, Some(only_committed(&brought.material))),
            _ => (Some(brought.material.clone()), None),
        };
        changes.put(Row::Material(Arc::new(Material {
            key: key.name,
            material_id: brought.material_id,
            sequence: key.next_material_sequence,
            wrapped,
            revision: 0,
            rotation_date: brought.rotation_date,
            rotation_kind: brought.rotation_kind,
            held_by: RegionSet::from_iter([view.from.clone()]),
            imported: imported.map(Box::new),
        })));
        key.next_material_sequence = key.next_material_sequence.saturating_add(1);
        key.revisions.material = key.revisions.material.saturating_add(1);
    }

    accept_imports(state, changes, key, shipped.materials, view);
}

/// An imported material whose commitment is known, but whose bytes have not been imported in this region.
fn only_committed(commitment: &WrappedMaterial) -> Imported {
    Imported {
        commitment: commitment.clone(),
        expires: None,
        description: String::new(),
        imported_in: BTreeSet::new(),
    }
}

/// Applies the record's list of imported materials. Returns whether imported bytes were deleted here.
///
/// Deletes the pending material if the record no longer lists it. Every other material was current once, so
/// no record may delete it. Then recomputes which materials lack their bytes, because the pending one may
/// have become current.
pub(crate) fn follow_import(
    state: &State,
    changes: &mut Changes,
    key: &mut Key,
    record: &SharedRecord,
) -> bool {
    let Some(import) = &record.import else {
        return false;
    };

    let waited = key.imported_pending().filter(|id| !import.materials.contains(id));
    let dropped = waited
        .and_then(|id| state.material(&key.name, &id))
        .filter(|material| !key.has_used(material));
    if let Some(material) = dropped {
        remove_material(changes, material);
    }
    let has_dropped_bytes = dropped.is_some_and(|material| material.wrapped.is_some());

    let lacks_bytes = |id: &&MaterialId| {
        let material = material_after(state, changes, &key.name, id);
        Some(**id) != import.pending && material.is_some_and(|m| m.wrapped.is_none())
    };
    let here: Vec<MaterialId> = state.materials_of(key.name, 0).map(|m| m.material_id).collect();
    let absent = import
        .materials
        .iter()
        .chain(&here)
        .filter(lacks_bytes)
        .copied()
        .collect();
    key.import = Some(Box::new(Import {
        pending: import.pending,
        absent,
        terms: key.import_terms().to_vec(),
    }));

    has_dropped_bytes
}

/// Updates the rotation date and kind of stored materials, which may have arrived before they became current.
/// A protected key's pending import keeps its date, on which [`Key::has_used`] depends.
pub(super) fn date_materials(state: &State, changes: &mut Changes, key: &KeyName, view: &RecordView<'_>) {
    let record = view.record;
    let current = record.current_material.map(|material_id| KnownMaterial {
        material_id,
        rotation_date: record.current_rotation_date,
        rotation_kind: record.current_rotation_kind,
    });
    let pending = record.import.as_ref().and_then(|import| import.pending);

    for known in view.known_materials.iter().chain(&current) {
        let Some(held) = material_after(state, changes, key, &known.material_id) else {
            continue;
        };
        if pending == Some(known.material_id) && record.owner().is_some() && known.rotation_date.is_none() {
            continue;
        }

        let dated = Material {
            rotation_date: known.rotation_date,
            rotation_kind: known.rotation_kind,
            ..(*held).clone()
        };
        if dated != *held {
            changes.put(Row::Material(Arc::new(dated)));
        }
    }
}

/// Resets which regions hold each material to `known`, when this copy becomes primary. The other replicas
/// acknowledged their materials to the previous primary, so they must do so again. Every replica also reports
/// its imported bytes again.
pub(crate) fn reset_holders(state: &State, changes: &mut Changes, key: &Key, known: &BTreeSet<RegionName>) {
    let ids: Vec<MaterialId> = state
        .materials_of(key.name, 0)
        .map(|material| material.material_id)
        .collect();
    for id in ids {
        let Some(material) = material_after(state, changes, &key.name, &id) else {
            continue;
        };
        let mut after = Material {
            held_by: known.iter().cloned().collect(),
            ..(*material).clone()
        };
        if let Some(imported) = &mut after.imported {
            imported.imported_in.clear();
        }
        if after != *material {
            changes.put(Row::Material(Arc::new(after)));
        }
    }
}

fn required_materials(record: &SharedRecord) -> impl Iterator<Item = MaterialId> + use<> {
    let pending = record.pending.as_ref().map(|pending| pending.material_id);
    // An imported key needs every commitment, because a material without bytes makes the key unusable.
    let imported = record.import.as_ref().map(|import| import.materials.clone());
    let imported = imported.into_iter().flatten();
    record.current_material.into_iter().chain(pending).chain(imported)
}

/// Finds a material that the record requires and that is neither stored here nor in the shipment.
pub(crate) fn missing_material(
    state: &State,
    view: &RecordView<'_>,
    shipped: &ShippedMaterials<'_>,
) -> Option<MaterialId> {
    let brings = |id: &MaterialId| shipped.materials.iter().any(|m| m.material_id == *id);
    let is_here = |id: &MaterialId| state.material(&view.key, id).is_some();
    required_materials(view.record).find(|id| !is_here(id) && !brings(id))
}

/// Refuses the record until `missing` arrives. Keeps the generated materials that did arrive, so that retries
/// make progress. Commitments are not kept, because they mean nothing without the record that lists them.
pub(super) fn await_material(
    state: &State,
    changes: &mut Changes,
    held: &Key,
    view: &RecordView<'_>,
    shipped: &ShippedMaterials<'_>,
    missing: &MaterialId,
) -> AcceptOutcome {
    if held.origin != KeyOrigin::External {
        let mut key = held.clone();
        add_materials(state, changes, &mut key, shipped, view);
        if key != *held {
            changes.put(Row::Key(Arc::new(key)));
        }
    }
    refused(format!("key material {missing} has not arrived"))
}

pub(crate) fn record_materials_held(state: &State, receipt: &Receipt, changes: &mut Changes) -> bool {
    let mut progressed = false;
    for id in &receipt.materials_held {
        let newly = state
            .material(&receipt.key, id)
            .filter(|material| !material.held_by.contains(&receipt.from));
        if let Some(material) = newly {
            let mut material: Material = (**material).clone();
            material.held_by.insert(receipt.from.clone());
            changes.put(Row::Material(Arc::new(material)));
            progressed = true;
        }
    }
    progressed
}

pub(crate) fn holds_all(state: &State, changes: &Changes, key: &Key, peer: &RegionName) -> bool {
    state.materials_of(key.name, 0).all(|material| {
        material_after(state, changes, &key.name, &material.material_id)
            .is_some_and(|material| material.held_by.contains(peer))
    })
}

/// Forgets what `peer` holds unless its copy has the incarnation that `key` lists. Materials that an earlier
/// copy acknowledged would otherwise never be sent.
pub(crate) fn forget_earlier_holdings(
    state: &State,
    changes: &mut Changes,
    key: &Key,
    peer: &RegionName,
    incarnation: Incarnation,
) {
    let listed = key
        .multi_region
        .as_deref()
        .and_then(|copy| copy.replicas.get(peer));
    if listed.is_none_or(|replica| replica.incarnation != incarnation)
        && state.has_level(RESENT_MATERIALS_LEVEL)
    {
        forget_holdings(state, changes, key, peer);
    }
}

/// Records that the restored copy in `peer` holds the material `proven`, and that no other is known to be there.
pub(crate) fn record_proven_holding(
    state: &State,
    changes: &mut Changes,
    key: &KeyName,
    peer: &RegionName,
    proven: &MaterialId,
) {
    for material in state.materials_of(*key, 0) {
        let mut after: Material = (**material).clone();
        if material.material_id == *proven {
            after.held_by.insert(peer.clone());
        } else {
            after.held_by.remove(peer);
        }

        if after != **material {
            changes.put(Row::Material(Arc::new(after)));
        }
    }
}

/// Forgets which materials `peer` has acknowledged or imported, because its copy may no longer hold them.
pub(crate) fn forget_holdings(state: &State, changes: &mut Changes, key: &Key, peer: &RegionName) {
    let ids = state
        .materials_of(key.name, 0)
        .map(|material| material.material_id);
    for id in ids {
        let Some(material) = material_after(state, changes, &key.name, &id) else {
            continue;
        };
        let mut after: Material = (*material).clone();
        after.held_by.remove(peer);
        if let Some(imported) = &mut after.imported {
            imported.imported_in.remove(peer);
        }
        if after != *material {
            changes.put(Row::Material(Arc::new(after)));
        }
    }
}
