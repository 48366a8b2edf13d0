//! The DisableKey operation.

use kms_domain::feature_level::SHARED_REVOCATIONS_LEVEL;
use kms_domain::model::command::DisableLinkedKey;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::AuthorizedKey;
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
            |key| Ok(key.to_change(command(service, call, key)?)),
        )
        .await?;
    Ok(v1::DisableKeyResponse {})
}

/// A linked primary disables all copies. So does a linked replica whose callers can be sent to a stand-in.
fn command(service: &Service, call: &Call, key: &AuthorizedKey) -> Result<Command, KmsError> {
    let has_level = key.state().has_level(SHARED_REVOCATIONS_LEVEL);
    if let Some(addressed) = &call.context.addressed_region
        && key.row().is_replica()
        && (!has_level
            || service
                .replication
                .feature_level(addressed)
                .is_some_and(|level| level < SHARED_REVOCATIONS_LEVEL))
    {
        return Err(KmsError::DependencyTimeout(format!(
            "A stand-in can disable a key only if both regions have feature level {SHARED_REVOCATIONS_LEVEL}. Disable it \
             in {}, and again in {addressed} when that region returns.",
            service.region
        )));
    }
    let is_shared = !key.row().is_replica() || !service.stand_in.regions.is_empty();
    if has_level && is_shared && key.row().link_in_force().is_some() {
        return Ok(Command::DisableLinkedKey(DisableLinkedKey {
            key: key.name(),
            reported: Vec::new(),
        }));
    }
    Ok(Command::DisableKey(key.name()))
}
