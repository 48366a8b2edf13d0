//! The CancelKeyDeletion operation.

use kms_domain::Command;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::{Call, Service};

/// Cancels a scheduled deletion and leaves the key disabled.
pub(crate) async fn cancel_key_deletion(
    service: &Service,
    call: &Call,
    request: v1::CancelKeyDeletionRequest,
) -> Result<v1::CancelKeyDeletionResponse, OperationError> {
    let key = ("keyId", &*request.key_id);
    let changed = service
        .change_key(call, &request, key, |key| Command::CancelKeyDeletion(key.name()))
        .await?;
    Ok(v1::CancelKeyDeletionResponse {
        key_id: changed.allowed.arn().to_string(),
    })
}
