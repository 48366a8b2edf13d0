//! DisableKey: makes a key unusable in this region.

use crate::errors::OperationError;
use crate::service::validation::KeyForms;
use crate::service::{Call, Service};
use kms_domain::Command;
use kms_proto::kms::v1;

impl Service {
    /// Makes a key unusable in this region. Answers when no node of this region decides on the earlier state any more.
    pub async fn disable_key(
        &self,
        call: &Call,
        request: v1::DisableKeyRequest,
    ) -> Result<v1::DisableKeyResponse, OperationError> {
        let parameters = self.with_unflushed_use(call, &request.key_id).await?;
        self.change(
            call,
            &request,
            |authorizer| {
                authorizer
                    .with_parameters(&parameters)
                    .key("keyId", &request.key_id, KeyForms::IdOrArn)
            },
            |key| Ok(key.decided(Command::DisableKey(key.name()))),
        )
        .await?;
        Ok(v1::DisableKeyResponse {})
    }
}
