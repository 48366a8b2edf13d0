//! Preconditions of the commands that only the primary of a multi-Region key accepts.

use crate::limits::REPLICAS_PER_KEY_MAX;
use crate::model::error::StateProblem;
use crate::model::key::Key;
use crate::model::multi_region::{MultiRegion, Role};
use crate::model::rows::Region;
use crate::vocabulary::{KeyArn, KeyOrigin, RegionName};
use crate::{KmsError, State};

/// Returns the key's multi-Region state if this copy is the primary and may change shared state now.
///
/// # Errors
/// [`KmsError::UnsupportedOperation`] if the key is not a multi-Region primary, [`KmsError::InvalidState`]
/// during a handover, and [`KmsError::KeyUnavailable`] if the region is fenced or the copy is an orphan.
pub(crate) fn deciding_primary<'a>(
    state: &State,
    region: &Region,
    key: &'a Key,
    arn: &KeyArn,
) -> Result<&'a MultiRegion, KmsError> {
    let multi_region = key
        .multi_region
        .as_deref()
        .filter(|m| m.role == Role::Primary)
        .ok_or_else(|| KmsError::UnsupportedOperation(format!("{arn} is not a multi-region primary key.")))?;
    if multi_region.handover.is_some() {
        return Err(KmsError::InvalidState(arn.clone(), StateProblem::Updating));
    }
    if region.fenced || state.is_orphan(multi_region) {
        return Err(KmsError::KeyUnavailable(arn.clone()));
    }
    Ok(multi_region)
}

/// Checks that a replica of the key can be created in `target`.
pub(crate) fn check_target(
    state: &State,
    key: &Key,
    arn: &KeyArn,
    multi_region: &MultiRegion,
    target: &RegionName,
) -> Result<(), KmsError> {
    if matches!(key.origin, KeyOrigin::AwsCloudHsm | KeyOrigin::ExternalKeyStore) {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} origin is {} which is not valid for this operation.",
            key.origin
        )));
    }
    if *target == arn.region || multi_region.replicas.contains_key(target) {
        return Err(KmsError::AlreadyExists(format!(
            "Key {} already exists in region {target}.",
            key.name.key_id
        )));
    }
    state.check_not_witness(target)?;
    if state.peer(target).is_none() {
        return Err(KmsError::RegionNotPaired(target.clone()));
    }
    if state.generation() > 0 && !state.is_member(target) {
        return Err(KmsError::Validation(format!(
            "cannot replicate to {target}: it is not a member of the council, so it cannot verify the primary \
             after a failover. An operator must run `kmsctl council admit {target}` first"
        )));
    }
    if multi_region.replicas.len() >= REPLICAS_PER_KEY_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "{arn} has reached its quota of {REPLICAS_PER_KEY_MAX} replicas"
        )));
    }
    Ok(())
}
