//! Deletes imported key material, on request or when it expires.

use crate::model::key::{Imported, Key, KeyName, Material};
use crate::model::rows::Row;
use crate::multi_region::keys::reports::report_imports;
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::keys::key_after;
use crate::rules::materials::{evict, import_of, material_after, remove_material};
use crate::vocabulary::MaterialId;
use crate::{Changes, State};
use std::sync::Arc;

/// Whether this copy may change the key's shared state.
pub(crate) fn may_change_shared_state(state: &State, key: &Key) -> bool {
    state.is_active_primary(key)
}

/// Deletes the bytes of these imported materials. If this copy may change shared state, it also removes the
/// row of a pending material, because no ciphertext depends on it.
pub(crate) fn delete_materials(state: &State, changes: &mut Changes, name: &KeyName, ids: &[MaterialId]) {
    let (Some(before), Some(key)) = (state.key(name), key_after(state, changes, name)) else {
        return;
    };
    let mut key = key.as_ref().clone();
    let drops_row = may_change_shared_state(state, &key);

    let mut changed = false;
    let mut shared = false;
    for id in ids {
        let Some(material) = material_after(state, changes, name, id).filter(|m| m.imported.is_some()) else {
            continue;
        };
        let is_pending = key.imported_pending() == Some(*id);
        if is_pending && drops_row {
            remove_material(changes, &material);
            import_of(&mut key).pending = None;
            shared = true;
        } else if material.wrapped.is_some() {
            remove_bytes(changes, &material);
            // Only a key with an import status tracks absent materials, even if a damaged row claims to be
            // imported.
            if !is_pending && let Some(import) = &mut key.import {
                import.absent.insert(*id);
            }
            changed = true;
        }
    }
    if !(changed || shared) {
        return;
    }

    // Count from the stored revision, so that one log entry raises it only once.
    key.revisions.authz = before.revisions.authz.saturating_add(1);
    key.revisions.material = key.revisions.material.saturating_add(1);
    if shared {
        shared_change(state, changes, key);
    } else {
        report_imports(state, changes, &mut key);
        changes.put(Row::Key(Arc::new(key)));
    }
}

fn remove_bytes(changes: &mut Changes, material: &Material) {
    changes.put(Row::Material(Arc::new(Material {
        wrapped: None,
        revision: material.revision.saturating_add(1),
        imported: material.imported.as_deref().map(|imported| {
            Box::new(Imported {
                expires: None,
                ..imported.clone()
            })
        }),
        ..material.clone()
    })));
    evict(changes, material);
}
