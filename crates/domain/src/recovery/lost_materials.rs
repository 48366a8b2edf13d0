//! Recovers key materials that only a lost region held.

use crate::model::key::{Key, Material};
use crate::model::multi_region::{AcceptOutcome, MultiRegion};
use crate::model::rows::Row;
use crate::multi_region::keys::incoming::RecordView;
use crate::multi_region::keys::materials::{
    ShippedMaterials, add_materials, follow_import, missing_material,
};
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::keys::count_authz_change;
use crate::rules::materials::{import_of, material_after};
use crate::state::copies::lacks_material;
use crate::{Changes, State};
use std::sync::Arc;

/// Stores the materials in a record from an ended epoch, and ignores the rest of that record. The lost
/// primary may have rotated to them unseen, and ciphertexts under them must stay decryptable. A copy from
/// before the key's first import also adopts the record's current material.
pub(crate) fn add_lost_materials(
    state: &State,
    view: &RecordView<'_>,
    shipped: &ShippedMaterials<'_>,
    held: &Key,
    changes: &mut Changes,
) -> AcceptOutcome {
    let mut key = held.clone();
    if held.is_protected_import() && !lacks_material(state, held) {
        add_lost_imports(state, view, shipped, &mut key, changes);
        record_lost_rotation(state, view, &mut key, changes);
        count_authz_change(held, &mut key);
    } else {
        add_materials(state, changes, &mut key, shipped, view);
    }

    if lacks_material(state, held) && missing_material(state, view, shipped).is_none() {
        key.current_material = view.record.current_material;
        follow_import(state, changes, &mut key, view.record);
        count_authz_change(held, &mut key);
    }
    if key != *held && state.has_role(held) {
        shared_change(state, changes, key);
    } else if key != *held {
        changes.put(Row::Key(Arc::new(key)));
    }
    AcceptOutcome::Stale {
        stamp: held
            .multi_region
            .as_deref()
            .map_or_else(|| view.record.stamp.clone(), MultiRegion::stamp),
    }
}

/// Stores the imported materials that only the sender's copy of a protected key has used, even if they were deleted here
/// while they were pending. The key then needs their bytes.
fn add_lost_imports(
    state: &State,
    view: &RecordView<'_>,
    shipped: &ShippedMaterials<'_>,
    key: &mut Key,
    changes: &mut Changes,
) {
    let pending = view.record.import.as_ref().and_then(|import| import.pending);
    let mut wanted = shipped.materials.to_vec();
    wanted.retain(|brought| {
        let is_used = Some(brought.material_id) != pending || brought.rotation_date.is_some();
        is_used && state.material(&key.name, &brought.material_id).is_none()
    });

    let lost = ShippedMaterials {
        materials: &wanted,
        ..*shipped
    };
    add_materials(state, changes, key, &lost, view);

    for brought in &wanted {
        let stored = material_after(state, changes, &key.name, &brought.material_id);
        if stored.is_some_and(|material| material.wrapped.is_none()) {
            import_of(key).absent.insert(brought.material_id);
        }
    }
}

/// Records that the sender has rotated to the material that is pending here, so that a deletion keeps its row.
fn record_lost_rotation(state: &State, view: &RecordView<'_>, key: &mut Key, changes: &mut Changes) {
    let Some(rotation) = key.imported_pending().and_then(|id| view.rotation_to(id)) else {
        return;
    };
    let pending = material_after(state, changes, &key.name, &rotation.material_id);
    let Some(unused) = pending.filter(|material| !key.has_used(material)) else {
        return;
    };

    changes.put(Row::Material(Arc::new(Material {
        rotation_date: rotation.rotation_date,
        rotation_kind: rotation.rotation_kind,
        ..Material::clone(&unused)
    })));
    key.revisions.material = key.revisions.material.saturating_add(1);
}
