//! The DisableKeyRotation operation.

use kms_domain::Command;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::{Call, Service};

/// Disables automatic rotation. Every request that reaches any node of the region after the response sees
/// the change.
pub(crate) async fn disable_key_rotation(
    service: &Service,
    call: &Call,
    request: v1::DisableKeyRotationRequest,
) -> Result<v1::DisableKeyRotationResponse, OperationError> {
    let key = ("keyId", &*request.key_id);
    service
        .change_key(call, &request, key, |key| Command::DisableKeyRotation(key.name()))
        .await?;
    Ok(v1::DisableKeyRotationResponse {})
}
