//! The ConnectCustomKeyStore operation.

use super::change_key_store;
use crate::errors::OperationError;
use crate::service::{Call, Service};
use kms_domain::Command;
use kms_proto::kms::v1;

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
