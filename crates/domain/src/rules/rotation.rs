//! Rotating a key to new material.
//!
//! A key that nobody else holds changes its material at once. Where replicas exist (Creating ones included), new
//! material is first prepared: it is offered to all, and becomes current when all have acknowledged holding it, so
//! that no region ever meets a ciphertext it cannot open.

use super::region::check_wrapping_key;
use crate::model::command::NewMaterial;
use crate::model::error::StateProblem;
use crate::model::key::Key;
use crate::model::rows::{Row, RowKey};
use crate::vocabulary::{KeyArn, KeyOrigin, Timestamp};
use crate::{Changes, KmsError, State};
use std::sync::Arc;

/// Refuses what is true of automatic rotation settings and rotations alike: only the primary decides them.
pub(crate) fn check_decides(state: &State, key: &Key, arn: &KeyArn) -> Result<(), KmsError> {
    if key.is_replica() {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} is a multi-Region replica key; manage rotation on its primary key."
        )));
    }
    let moving = key.multi_region.as_ref().is_some_and(|m| m.handover.is_some());
    if moving {
        return Err(KmsError::InvalidState(arn.clone(), StateProblem::Updating));
    }
    let orphan = key
        .multi_region
        .as_ref()
        .is_some_and(|copy| state.is_orphan(copy));
    if orphan {
        return Err(KmsError::KeyUnavailable(arn.clone()));
    }
    Ok(())
}

/// Checks that the material can become one of this key's, and is wrapped under the present wrapping key.
pub(crate) fn check_new_material(state: &State, key: &Key, material: &NewMaterial) -> Result<(), KmsError> {
    check_wrapping_key(state, &material.wrapped)?;
    if state.material(&key.name, &material.material_id).is_some() {
        return Err(KmsError::Internal(
            "the new key material id is already in use".into(),
        ));
    }
    Ok(())
}

/// Refuses material made here for a key whose material is imported.
pub(crate) fn check_not_imported(key: &Key) -> Result<(), KmsError> {
    if key.origin == KeyOrigin::External {
        return Err(KmsError::Internal(
            "generated key material cannot be added to a key with origin EXTERNAL".into(),
        ));
    }
    Ok(())
}

/// Refuses one rotation on demand more than the `limit` that a key may have.
///
/// # Errors
/// [`KmsError::LimitExceeded`].
pub fn check_on_demand_quota(key: &Key, arn: &KeyArn, limit: u32) -> Result<(), KmsError> {
    if key.rotation.on_demand_count >= limit {
        return Err(KmsError::LimitExceeded(format!(
            "The on-demand rotations limit has been reached for the given keyId. No more on-demand rotations can be \
             performed for this key: {arn}"
        )));
    }
    Ok(())
}

/// Makes the prepared material current. The caller has seen that every replica holds it, writes the key, and makes
/// the change known ([`crate::multi_region::keys::shared_change::shared_change`]). Without a rotation under way nothing changes.
pub(crate) fn complete_pending(state: &State, changes: &mut Changes, key: &mut Key, time: Timestamp) {
    let Some(pending) = key.rotation.pending.take() else {
        return;
    };
    let row_key = RowKey::Material(key.name, pending.material_id);
    let row = match changes.pending(&row_key) {
        Some(Some(Row::Material(row))) => Some(row.clone()),
        Some(_) => None,
        None => state.material(&key.name, &pending.material_id).cloned(),
    };
    key.revisions.material = key.revisions.material.saturating_add(1);
    // Materials are never removed before their key; a pending one without a row would be a defect, and then the
    // old material goes on encrypting.
    let Some(mut row) = row else {
        return;
    };
    let material = Arc::make_mut(&mut row);
    material.rotation_date = Some(time);
    material.rotation_kind = Some(pending.kind);
    key.current_material = Some(pending.material_id);
    changes.put(Row::Material(row));
}
