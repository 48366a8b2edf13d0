//! The DeleteCustomKeyStore operation.

use super::change_key_store;
use kms_domain::Command;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::{Call, Service};

/// Deletes a disconnected key store that has no keys. Its HSMs or its proxy are not affected.
pub(crate) async fn delete_custom_key_store(
    service: &Service,
    call: &Call,
    request: v1::DeleteCustomKeyStoreRequest,
) -> Result<v1::DeleteCustomKeyStoreResponse, OperationError> {
    change_key_store(
        service,
        call,
        &request,
        &request.custom_key_store_id,
        Command::DeleteKeyStore,
    )
    .await?;
    Ok(v1::DeleteCustomKeyStoreResponse {})
}
