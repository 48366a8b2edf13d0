//! The ConnectCustomKeyStore operation.

use super::change_key_store;
use kms_domain::Command;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::{Call, Service};

/// Starts to connect a key store. DescribeCustomKeyStores shows the outcome.
pub(crate) async fn connect_custom_key_store(
    service: &Service,
    call: &Call,
    request: v1::ConnectCustomKeyStoreRequest,
) -> Result<v1::ConnectCustomKeyStoreResponse, OperationError> {
    change_key_store(
        service,
        call,
        &request,
        &request.custom_key_store_id,
        Command::ConnectKeyStore,
    )
    .await?;
    Ok(v1::ConnectCustomKeyStoreResponse {})
}
