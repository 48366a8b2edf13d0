//! The DisableKey operation.

use kms_domain::Command;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};

/// Disables a key in this region. Every request that reaches any node of the region after the response
/// sees the change.
pub(crate) async fn disable_key(
    service: &Service,
    call: &Call,
    request: v1::DisableKeyRequest,
) -> Result<v1::DisableKeyResponse, OperationError> {
    let parameters = service.with_unflushed_use(call, &request.key_id).await?;
    service
        .change(
            call,
            &request,
            |authorizer| {
                authorizer
                    .with_parameters(&parameters)
                    .key("keyId", &request.key_id, KeyForms::IdOrArn)
            },
            |key| Ok(key.to_change(Command::DisableKey(key.name()))),
        )
        .await?;
    Ok(v1::DisableKeyResponse {})
}
