//! Tracks the key material that must wait for the backup store, whichever command adds or removes it.

use crate::model::backup::WaitingMaterial;
use crate::model::key::Material;
use crate::model::rows::{Row, RowKey};
use crate::{Changes, State};
use std::sync::Arc;

/// Adds and removes [`WaitingMaterial`] rows for the materials that `changes` writes.
///
/// Material that was released stays released, even if a failover later forgets which regions hold it.
pub(crate) fn track_waiting_materials(state: &State, log_index: u64, changes: &mut Changes) {
    let is_required = state.is_backup_required();
    if !is_required && state.waiting_materials.is_empty() {
        return;
    }
    for (key, material_id, after) in changes.materials() {
        let Some(after) = after.filter(|after| is_only_here(after)) else {
            changes.remove(RowKey::WaitingMaterial(key, material_id));
            continue;
        };
        let before = state.material(&key, &material_id);
        if is_required && before.is_none_or(|before| becomes_usable(before, &after)) {
            let row = WaitingMaterial {
                key,
                material_id,
                log_index,
                is_reimport: before.is_some_and(|before| before.wrapped.is_none()),
            };
            changes.put(Row::WaitingMaterial(Arc::new(row)));
        }
    }
}

/// Whether the bytes are in this region, and in no other that it knows of.
fn is_only_here(material: &Material) -> bool {
    material.wrapped.is_some()
        && match &material.imported {
            None => material.held_by.iter().next().is_none(),
            Some(imported) => imported.imported_in.is_empty(),
        }
}

/// Whether the bytes arrive, or imported material becomes current. If a restore lost that rotation, the
/// material would be pending again, and its owner could delete it as unused.
fn becomes_usable(before: &Material, after: &Material) -> bool {
    before.wrapped.is_none()
        || (after.imported.is_some() && before.rotation_date.is_none() && after.rotation_date.is_some())
}
