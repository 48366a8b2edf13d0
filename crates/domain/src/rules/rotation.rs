//! Checks and steps that the rotation commands share.
//!
//! A key without replicas switches to new material at once. If it has replicas, including any in state
//! Creating, the new material is first prepared: it is shipped to all of them, and becomes current once they
//! have acknowledged it. No region therefore receives a ciphertext that it cannot decrypt.

use super::region::check_wrapping_key;
use crate::limits::ROTATION_PERIOD_DAYS;
use crate::model::command::NewMaterial;
use crate::model::error::StateProblem;
use crate::model::key::Key;
use crate::model::rows::{Row, RowKey};
use crate::vocabulary::{KeyArn, KeyOrigin, Timestamp};
use crate::{Changes, KmsError, State};
use std::sync::Arc;

/// Checks that this copy may rotate the key or change its rotation settings: it must not be a replica, an
/// orphan or in a handover.
pub(crate) fn check_active_primary(state: &State, key: &Key, arn: &KeyArn) -> Result<(), KmsError> {
    if key.is_replica() {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} is a multi-Region replica key; manage rotation on its primary key."
        )));
    }
    let moving = key.multi_region.as_deref().is_some_and(|m| m.handover.is_some());
    if moving {
        return Err(KmsError::InvalidState(arn.clone(), StateProblem::Updating));
    }
    let orphan = key
        .multi_region
        .as_deref()
        .is_some_and(|copy| state.is_orphan(copy));
    if orphan {
        return Err(KmsError::KeyUnavailable(arn.clone()));
    }
    Ok(())
}

/// Checks that the material's id is unused, and that it is wrapped under the current wrapping key.
pub(crate) fn check_new_material(state: &State, key: &Key, material: &NewMaterial) -> Result<(), KmsError> {
    check_wrapping_key(state, &material.wrapped)?;
    if state.material(&key.name, &material.material_id).is_some() {
        return Err(KmsError::Internal(
            "the new key material id is already in use".into(),
        ));
    }
    Ok(())
}

/// Rejects generated material for a key whose origin is EXTERNAL.
pub(crate) fn check_not_imported(key: &Key) -> Result<(), KmsError> {
    if key.origin == KeyOrigin::External {
        return Err(KmsError::Internal(
            "generated key material cannot be added to a key with origin EXTERNAL".into(),
        ));
    }
    Ok(())
}

/// Checks that the key has had fewer than `limit` on-demand rotations.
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

/// Makes the prepared material current. Does nothing if no rotation is in progress.
///
/// The caller must first verify that the replicas have the material, and afterwards write and replicate the
/// key with [`crate::multi_region::keys::shared_change::shared_change`].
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
    // Prepared material is never removed before its key, so a missing row would be a bug. The old material
    // then stays current.
    let Some(mut row) = row else {
        return;
    };

    let material = Arc::make_mut(&mut row);
    material.rotation_date = Some(time);
    material.rotation_kind = Some(pending.kind);
    key.current_material = Some(pending.material_id);
    changes.put(Row::Material(row));
}

/// Checks a period of automatic rotation that starts now, and returns its end.
pub(crate) fn first_rotation_date(state: &State, days: u32) -> Result<Timestamp, KmsError> {
    if !ROTATION_PERIOD_DAYS.contains(&days) {
        return Err(KmsError::Validation(format!(
            "RotationPeriodInDays must be between {} and {}",
            ROTATION_PERIOD_DAYS.start(),
            ROTATION_PERIOD_DAYS.end()
        )));
    }
    // Log time is zero before the first Pulse, so a period that started now would end at once.
    if state.log_time() == Timestamp::default() {
        return Err(KmsError::DependencyTimeout(
            "the region's nodes have not agreed on the time yet; try again".into(),
        ));
    }
    Ok(state.log_time().plus_days(days))
}
