//! RotateKeyOnDemand for a key with generated material.

use super::start::begin;
use crate::commands::Outcome;
use crate::limits::ON_DEMAND_ROTATIONS_MAX;
use crate::model::command::RotateKey;
use crate::model::error::StateProblem;
use crate::model::key::RotationKind;
use crate::rules::rotation::{
    check_active_primary, check_new_material, check_not_imported, check_on_demand_quota,
};
use crate::{KmsError, Operation, Proposal, State, UsableKey};

/// Starts a rotation now. The date of the next automatic rotation is unchanged.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &RotateKey) -> Outcome {
    let usable = UsableKey::check(state, &command.key, Operation::RotateKeyOnDemand)?;
    let key = usable.key();
    let arn = usable.arn();
    check_active_primary(state, key, arn)?;
    check_not_imported(key)?;
    if key.rotation.pending.is_some() {
        return Err(KmsError::InvalidState(arn.clone(), StateProblem::RotationPending));
    }
    check_on_demand_quota(key, arn, ON_DEMAND_ROTATIONS_MAX)?;
    check_new_material(state, key, &command.material)?;
    let key = key.as_ref().clone();
    Ok(begin(
        state,
        proposal,
        key,
        &command.material,
        RotationKind::OnDemand,
    ))
}
