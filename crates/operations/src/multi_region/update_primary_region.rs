//! The UpdatePrimaryRegion operation.

use kms_domain::model::command;
use kms_domain::model::error::StateProblem;
use kms_domain::model::multi_region::Role;
use kms_domain::model::protocol_text::{DeclineReason, StoredReason};
use kms_domain::vocabulary::KeyArn;
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{KeyForms, region_name};
use kms_service::{Call, Service};

/// Starts handing the primary role to a replica, and waits a limited time for that region's response.
/// Until the handover completes, both keys show the state Updating and cryptographic operations keep
/// working.
pub(crate) async fn update_primary_region(
    service: &Service,
    call: &Call,
    request: v1::UpdatePrimaryRegionRequest,
) -> Result<v1::UpdatePrimaryRegionResponse, OperationError> {
    let target = region_name("primaryRegion", &request.primary_region)?;

    let changed = service
        .change(
            call,
            &request,
            |authorizer| authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn),
            |key| {
                key.check_state()?;
                let copy = key.row().multi_region.as_ref();
                if let Some(copy) = copy.filter(|copy| copy.role == Role::Replica) {
                    let primary = copy.epoch.region.clone();
                    return Err(OperationError::NotPrimary(key.arn().clone(), primary));
                }

                let (from, to) = key.state().next_epoch(key.row(), key.arn(), &target)?;
                let proof = service
                    .keyring
                    .sign_handover(key.state(), &key.name(), from, to)?;
                let command = command::UpdatePrimaryRegion {
                    key: key.name(),
                    target: target.clone(),
                    proof,
                };
                Ok(key.to_change(Command::UpdatePrimaryRegion(command)))
            },
        )
        .await?;

    let name = changed.allowed.name();
    let arn = changed.allowed.arn();
    let copy_of = |state: &State| state.key(&name)?.multi_region.clone();
    let state = service
        .await_region(call, &target, |state| {
            copy_of(state).is_none_or(|copy| copy.handover.is_none())
        })
        .await;

    let stayed = copy_of(&state).filter(|copy| copy.role == Role::Primary && copy.handover.is_none());
    let replica = KeyArn {
        region: target.clone(),
        ..arn.clone()
    };
    match stayed.map(|copy| copy.replicas.get(&target).map(|replica| replica.declined.clone())) {
        // The replica was deleted in the meantime.
        Some(None) => Err(KmsError::KeyNotFound(replica).into()),
        Some(Some(Some(reason))) => Err(decline_error(replica, &reason).into()),
        _ => Ok(v1::UpdatePrimaryRegionResponse {}),
    }
}

/// Converts the reason for which a replica declined the primary role into an error about that replica.
fn decline_error(replica: KeyArn, reason: &StoredReason) -> KmsError {
    match reason.decline_reason() {
        Some(DeclineReason::Disabled) => KmsError::Disabled(replica),
        Some(DeclineReason::PendingDeletion) => {
            KmsError::InvalidState(replica, StateProblem::PendingDeletion)
        }
        Some(DeclineReason::PendingImport) => KmsError::InvalidState(replica, StateProblem::PendingImport),
        _ => KmsError::DependencyTimeout(format!("{} declined the primary role: {reason}", replica.region)),
    }
}
