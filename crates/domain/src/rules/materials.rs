//! Reads and updates key material while a command collects its changes.

use crate::model::key::{Import, Imported, Key, KeyName, Material};
use crate::model::rows::{Row, RowKey};
use crate::vocabulary::MaterialId;
use crate::{Changes, Effect, State};
use std::sync::Arc;

/// Returns the material as it will be once `changes` are written.
pub(crate) fn material_after(
    state: &State,
    changes: &Changes,
    key: &KeyName,
    id: &MaterialId,
) -> Option<Arc<Material>> {
    match changes.pending(&RowKey::Material(*key, *id)) {
        Some(Some(Row::Material(material))) => Some(Arc::clone(material)),
        Some(_) => None,
        None => state.material(key, id).cloned(),
    }
}

/// Removes a material's row, and evicts the material from every node's cache.
pub(crate) fn remove_material(changes: &mut Changes, material: &Material) {
    changes.remove(RowKey::Material(material.key, material.material_id));
    evict(changes, material);
}

/// Erases the bytes of an imported material of `key`, if they are here, and keeps its row.
pub(crate) fn erase_bytes(changes: &mut Changes, key: &mut Key, material: &Material) {
    if material.wrapped.is_none() {
        return;
    }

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

    // Only a key with an import status tracks absent materials, even if a damaged row claims to be imported.
    if let Some(import) = &mut key.import
        && import.pending != Some(material.material_id)
    {
        import.absent.insert(material.material_id);
    }
}

pub(crate) fn evict(changes: &mut Changes, material: &Material) {
    changes.effect(Effect::Evict {
        key: material.key,
        material: Some(material.material_id),
    });
}

/// Returns the key's import status for modification, creating it if necessary.
pub(crate) fn import_of(key: &mut Key) -> &mut Import {
    key.import.get_or_insert_default()
}

/// The ids of the key's materials whose bytes are in this region, in ascending order.
pub(crate) fn materials_with_bytes(state: &State, key: &KeyName) -> Vec<MaterialId> {
    let with_bytes = |m: &&Arc<Material>| m.wrapped.is_some();
    let mut ids: Vec<MaterialId> = state
        .materials_of(*key, 0)
        .filter(with_bytes)
        .map(|m| m.material_id)
        .collect();
    ids.sort_unstable();
    ids
}
