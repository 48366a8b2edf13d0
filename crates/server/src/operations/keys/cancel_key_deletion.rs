//! The CancelKeyDeletion operation.

use crate::errors::OperationError;
use crate::service::{Call, Service};
use kms_domain::Command;
use kms_proto::kms::v1;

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
