//! Recovers key materials that only a lost region held.

use crate::model::key::{Key, Material, RotationKind};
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
use crate::vocabulary::Timestamp;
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
        record_lost_use(state, view, shipped.time, &mut key, changes);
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
    let mut wanted = shipped.materials.to_vec();
    wanted.retain(|brought| {
        view.has_used_import(brought.material_id) && state.material(&key.name, &brought.material_id).is_none()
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

/// Records that the sender has used the material that is pending here, so that a deletion keeps its row. If it was the
/// sender's first import, it has no rotation date there, and gets `time`.
fn record_lost_use(
    state: &State,
    view: &RecordView<'_>,
    time: Timestamp,
    key: &mut Key,
    changes: &mut Changes,
) {
    let Some(id) = key.imported_pending().filter(|id| view.has_used_import(*id)) else {
        return;
    };
    let pending = material_after(state, changes, &key.name, &id);
    let Some(unused) = pending.filter(|material| !key.has_used(material)) else {
        return;
    };

    changes.put(Row::Material(Arc::new(Material {
        rotation_date: Some(view.rotation_date(id).unwrap_or(time)),
        rotation_kind: Some(RotationKind::OnDemand),
        ..Material::clone(&unused)
    })));
    key.revisions.material = key.revisions.material.saturating_add(1);
}
