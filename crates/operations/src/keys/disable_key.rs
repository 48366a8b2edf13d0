//! The DisableKey operation.

use kms_domain::Command;
use kms_domain::model::command::DisableLinkedKey;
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
    let last_use = service.find_last_use(call, &request.key_id).await?;
    service
        .change(
            call,
            &request,
            |authorizer| {
                authorizer.with_parameters(&last_use.parameters).key(
                    "keyId",
                    &request.key_id,
                    KeyForms::IdOrArn,
                )
            },
            |key| {
                last_use.check_known(call, key)?;
                Ok(key.to_change(command(service, key)))
            },
        )
        .await?;
    Ok(v1::DisableKeyResponse {})
}

/// A linked primary disables all copies. So does a linked replica whose callers can be sent to a stand-in.
fn command(service: &Service, key: &AuthorizedKey) -> Command {
    let is_shared = !key.row().is_replica() || !service.stand_in.regions.is_empty();
    if is_shared && key.row().link_in_force().is_some() {
        return Command::DisableLinkedKey(DisableLinkedKey {
            key: key.name(),
            reported: Vec::new(),
        });
    }
    Command::DisableKey(key.name())
}
