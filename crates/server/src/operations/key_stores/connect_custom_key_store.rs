//! The ConnectCustomKeyStore operation.

use crate::errors::OperationError;
use crate::service::{Call, Service};
use kms_domain::Command;
use kms_proto::kms::v1;

impl Service {
    /// Starts to connect a key store. DescribeCustomKeyStores shows the outcome.
    pub async fn connect_custom_key_store(
        &self,
        call: &Call,
        request: v1::ConnectCustomKeyStoreRequest,
    ) -> Result<v1::ConnectCustomKeyStoreResponse, OperationError> {
        self.change_key_store(
            call,
            &request,
            &request.custom_key_store_id,
            Command::ConnectKeyStore,
        )
        .await?;
        Ok(v1::ConnectCustomKeyStoreResponse {})
    }
}
