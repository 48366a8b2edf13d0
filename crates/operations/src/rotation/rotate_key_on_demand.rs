//! The RotateKeyOnDemand operation.

use kms_domain::model::command::{NewMaterial, RotateKey};
use kms_domain::vocabulary::KeyOrigin;
use kms_domain::{Command, check_on_demand_quota};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};

/// Rotates a key to newly generated material or, for an imported key, to its pending material. Earlier
/// material is kept for decryption. For a multi-Region key, the new material encrypts only after every
/// replica has it.
pub(crate) async fn rotate_key_on_demand(
    service: &Service,
    call: &Call,
    request: v1::RotateKeyOnDemandRequest,
) -> Result<v1::RotateKeyOnDemandResponse, OperationError> {
    let changed = service
        .change(
            call,
            &request,
            |authorizer| authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn),
            |key| {
                key.check_state()?;
                check_on_demand_quota(key.row(), key.arn(), service.on_demand_rotations_max)?;
                if key.row().origin == KeyOrigin::External {
                    return Ok(key.to_change(Command::RotateToImportedMaterial(key.name())));
                }
                let (material_id, wrapped) = service.wrap_new_material(key.state(), key.row())?;
                let wrapping_key = wrapped.wrapping_key;
                let command = RotateKey {
                    key: key.name(),
                    material: NewMaterial { material_id, wrapped },
                };
                let decided = key.to_change(Command::RotateKeyOnDemand(command));
                Ok(decided.wrapped_under(wrapping_key))
            },
        )
        .await?;
    Ok(v1::RotateKeyOnDemandResponse {
        key_id: changed.allowed.arn().to_string(),
    })
}
