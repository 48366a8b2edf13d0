//! The UpdateKeyDescription operation.

use kms_domain::Command;
use kms_domain::limits::DESCRIPTION_CHARS_MAX;
use kms_domain::model::command::UpdateKeyDescription;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::text_within;
use kms_service::{Call, Service};

/// Replaces a key's description.
pub(crate) async fn update_key_description(
    service: &Service,
    call: &Call,
    request: v1::UpdateKeyDescriptionRequest,
) -> Result<v1::UpdateKeyDescriptionResponse, OperationError> {
    text_within("description", &request.description, 0, DESCRIPTION_CHARS_MAX)?;
    service
        .change_key(call, &request, ("keyId", &request.key_id), |key| {
            Command::UpdateKeyDescription(UpdateKeyDescription {
                key: key.name(),
                description: request.description.clone(),
            })
        })
        .await?;
    Ok(v1::UpdateKeyDescriptionResponse {})
}
