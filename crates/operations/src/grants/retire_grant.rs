//! The RetireGrant operation, with which a grantee or retiring principal deletes a grant.

use super::format::{is_own_token, parse_token};
use super::list_grants::grant_id;
use kms_domain::model::command::EndGrant;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{GrantId, KeyReference};
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::change::{AuthorizedChange, request_key};
use kms_service::validation::{malformed_key_reference, stop_if_dry_run};
use kms_service::{Call, Service};

/// Deletes the grant identified by a grant token, or by a key ARN and a grant id.
pub(crate) async fn retire_grant(
    service: &Service,
    call: &Call,
    request: v1::RetireGrantRequest,
) -> Result<v1::RetireGrantResponse, OperationError> {
    let (key, id) = parse_grant(&request)?;
    let has_foreign_token = match &request.grant_token {
        Some(token) => !is_own_token(&service.markers()?, token),
        None => false,
    };

    let request_key = request_key(call, &request);
    service
        .change_as(
            call,
            request_key.clone(),
            |authorizer| {
                // Another site may have issued the token of a protected key's grant. Trusting its content is safe,
                // because the caller is authorized exactly as if it had sent the key and the grant id.
                if has_foreign_token && !authorizer.is_protected_key(&key) {
                    return Err(match call.context.addressed_region {
                        Some(_) => KmsError::NotFound(format!("Grant ID {id} not found")).into(),
                        None => OperationError::InvalidGrantToken,
                    });
                }
                Ok((authorizer.grant_to_retire(key, &id, &request_key)?, Some(key)))
            },
            |(allowed, _)| {
                stop_if_dry_run(request.dry_run)?;
                Ok(AuthorizedChange::new(
                    allowed,
                    Command::EndGrant(EndGrant { key, id }),
                ))
            },
        )
        .await?;

    service.replication.await_grant(key, id, call.deadline).await;
    Ok(v1::RetireGrantResponse {})
}

fn parse_grant(request: &v1::RetireGrantRequest) -> Result<(KeyName, GrantId), OperationError> {
    match (&request.grant_token, &request.key_id, &request.grant_id) {
        (Some(token), None, None) => parse_token(token),
        (None, Some(key), Some(id)) => match key.parse() {
            Ok(KeyReference::KeyArn(arn)) => {
                let account = arn.account;
                let key_id = arn.key_id;
                Ok((KeyName { account, key_id }, grant_id(id)?))
            }
            Err(_) if key.starts_with("arn:") => Err(malformed_key_reference(key).into()),
            _ => Err(KmsError::InvalidArn(key.chars().take(256).collect()).into()),
        },
        _ => Err(KmsError::Validation(
            "RetireGrant requires either a GrantToken, or a key ARN and a GrantId.".into(),
        )
        .into()),
    }
}
