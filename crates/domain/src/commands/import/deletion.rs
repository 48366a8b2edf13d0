//! Deletes imported key material, on request or when it expires.

use crate::model::key::{ImportTerm, Key, KeyName};
use crate::multi_region::keys::imports::{add_term, put_changed_import};
use crate::multi_region::keys::shared_change::shared_change;
use crate::rules::keys::key_after;
use crate::rules::materials::{erase_bytes, import_of, material_after, remove_material};
use crate::vocabulary::MaterialId;
use crate::{Changes, State};

/// Why material is deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A caller has requested the deletion. All copies of a protected key delete the material too.
    Request,
    /// It has expired here. Another site may have extended it meanwhile, so each copy follows its own clock.
    Expiry,
}

/// Whether this copy may change the key's shared state.
pub(crate) fn may_change_shared_state(state: &State, key: &Key) -> bool {
    state.is_active_primary(key)
}

/// Deletes the bytes of these imported materials. If this copy may change shared state, it also removes the
/// row of a pending material, because no ciphertext depends on it.
pub(crate) fn delete_materials(
    state: &State,
    changes: &mut Changes,
    name: &KeyName,
    ids: &[MaterialId],
    cause: Cause,
) {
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
        if cause == Cause::Request && key.is_protected_import() {
            add_term(state, &mut key, *id, ImportTerm::DELETED);
            changed = true;
        }

        let is_pending = key.imported_pending() == Some(*id);
        if is_pending && drops_row && !key.has_used(&material) {
            remove_material(changes, &material);
            import_of(&mut key).pending = None;
            shared = true;
        } else if material.wrapped.is_some() {
            erase_bytes(changes, &mut key, &material);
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
        put_changed_import(state, changes, key);
    }
}
