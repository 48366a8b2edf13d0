//! The DeleteImportedKeyMaterial operation.

use super::import_key_material::{material_id, symmetric_only, visible_material_id};
use kms_domain::model::command::DeleteImportedKeyMaterial;
use kms_domain::{Command, KmsError, Reply};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};

/// Deletes imported material, by default the current one. The key is unusable until the same bytes are
/// imported again. The commitment that identifies those bytes is kept.
pub(crate) async fn delete_imported_key_material(
    service: &Service,
    call: &Call,
    request: v1::DeleteImportedKeyMaterialRequest,
) -> Result<v1::DeleteImportedKeyMaterialResponse, OperationError> {
    let named = material_id(request.key_material_id.as_deref())?;

    let changed = service
        .change(
            call,
            &request,
            |authorizer| authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn),
            |key| {
                // In a fenced region the caller's permission may be out of date, and the material could
                // not be imported again.
                key.state().check_fence()?;
                key.check_state()?;
                symmetric_only("KeyMaterialId", named.is_some(), key)?;

                let command = DeleteImportedKeyMaterial {
                    key: key.name(),
                    material_id: named,
                };
                Ok(key.to_change(Command::DeleteImportedKeyMaterial(command)))
            },
        )
        .await?;

    let key = &changed.allowed;
    let Reply::KeyMaterialDeleted { material_id } = changed.reply else {
        let text = "unexpected reply to DeleteImportedKeyMaterial";
        return Err(KmsError::Internal(text.into()).into());
    };
    Ok(v1::DeleteImportedKeyMaterialResponse {
        key_id: key.arn().to_string(),
        key_material_id: material_id.and_then(|id| visible_material_id(key, id)),
    })
}
