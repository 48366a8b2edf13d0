//! DeleteImportedKeyMaterial.

use super::deletion::{Cause, delete_materials};
use crate::commands::Outcome;
use crate::key_states::usable::wrong_origin;
use crate::model::command::DeleteImportedKeyMaterial;
use crate::multi_region::keys::protection::{acts_as_owner, not_managed_here};
use crate::rules::keys::key_for_revocation;
use crate::vocabulary::KeyOrigin;
use crate::{Changes, KmsError, Operation, Reply, State};

/// Deletes the bytes of one material in this region, or in all copies of a protected key. Succeeds
/// if they are already absent.
///
/// If the material was never current, the primary also removes its row, here and in the replicas. During a
/// handover it deletes only the bytes, because revoking access must not wait for another region.
pub(crate) fn handle(state: &State, command: &DeleteImportedKeyMaterial) -> Outcome {
    let key = key_for_revocation(state, &command.key, Operation::DeleteImportedKeyMaterial)?;
    let (_, arn) = state.existing_key(&command.key)?;
    if key.origin != KeyOrigin::External {
        return Err(wrong_origin(key, &arn));
    }
    let material_id = command.material_id.or(key.current_material);
    // The primary may have material that this copy does not know yet.
    let is_known = material_id.is_some_and(|id| state.material(&key.name, &id).is_some());
    if !is_known && key.is_protected_import() && key.is_replica() {
        return Err(not_managed_here(key, arn));
    }

    let has_failed_over = key.multi_region.iter().any(|copy| !copy.takeovers.is_empty());
    if material_id.is_none() && has_failed_over && !acts_as_owner(state, key) {
        return Err(KmsError::DependencyTimeout(format!(
            "This site knows of no key material of key {}, but the key's own site may have some. Call DisableKey, \
             and repeat this request when that site has returned.",
            key.name.key_id
        )));
    }

    let mut changes = Changes::none();
    if let Some(id) = material_id {
        if state.material(&key.name, &id).is_none() {
            return Err(KmsError::Validation(format!(
                "Key material {id} is not associated with {arn}."
            )));
        }
        delete_materials(state, &mut changes, &key.name, &[id], Cause::Request);
    }
    Ok((Reply::KeyMaterialDeleted { material_id }, changes))
}
