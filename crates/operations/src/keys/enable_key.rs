//! The EnableKey operation.

use kms_domain::Command;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::{Call, Service};

/// Enables a key. Every request that reaches any node of the region after the response sees the change.
pub(crate) async fn enable_key(
    service: &Service,
    call: &Call,
    request: v1::EnableKeyRequest,
) -> Result<v1::EnableKeyResponse, OperationError> {
    let key = ("keyId", &*request.key_id);
    service
        .change_key(call, &request, key, |key| Command::EnableKey(key.name()))
        .await?;
    Ok(v1::EnableKeyResponse {})
}
