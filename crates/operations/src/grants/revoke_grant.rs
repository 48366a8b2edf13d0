//! The RevokeGrant operation, with which a key's administrator deletes a grant.

use super::list_grants::grant_id;
use kms_domain::Command;
use kms_domain::model::command::EndGrant;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{KeyForms, stop_if_dry_run};
use kms_service::{Call, Service};

/// Deletes a grant, with immediate effect.
pub(crate) async fn revoke_grant(
    service: &Service,
    call: &Call,
    request: v1::RevokeGrantRequest,
) -> Result<v1::RevokeGrantResponse, OperationError> {
    let id = grant_id(&request.grant_id)?;
    let changed = service
        .change(
            call,
            &request,
            |authorizer| authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn),
            |key| {
                stop_if_dry_run(request.dry_run)?;
                let key_name = key.name();
                Ok(key.to_change(Command::EndGrant(EndGrant { key: key_name, id })))
            },
        )
        .await?;

    service
        .replication
        .await_grant(changed.allowed.name(), id, call.deadline)
        .await;
    Ok(v1::RevokeGrantResponse {})
}
