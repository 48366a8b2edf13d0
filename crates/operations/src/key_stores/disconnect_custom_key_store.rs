//! The DisconnectCustomKeyStore operation.

use super::change_key_store;
use kms_domain::Command;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::{Call, Service};

/// Disconnects a key store. No node of the region uses its keys for a request that arrives after the
/// response.
pub(crate) async fn disconnect_custom_key_store(
    service: &Service,
    call: &Call,
    request: v1::DisconnectCustomKeyStoreRequest,
) -> Result<v1::DisconnectCustomKeyStoreResponse, OperationError> {
    change_key_store(
        service,
        call,
        &request,
        &request.custom_key_store_id,
        Command::DisconnectKeyStore,
    )
    .await?;
    Ok(v1::DisconnectCustomKeyStoreResponse {})
}
