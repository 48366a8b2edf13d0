//! The DeleteAlias operation.

use kms_domain::model::command::{DeleteAlias, SetAlias};
use kms_domain::vocabulary::AliasArn;
use kms_domain::{Command, KmsError};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::region_of;
use kms_service::change::AuthorizedChange;
use kms_service::validation::alias_name;
use kms_service::{Call, Service};

/// Deletes an alias without affecting its key. The caller needs permission on both.
pub(crate) async fn delete_alias(
    service: &Service,
    call: &Call,
    request: v1::DeleteAliasRequest,
) -> Result<v1::DeleteAliasResponse, OperationError> {
    let account = call.account();
    let alias = alias_name(&request.alias_name)?;
    service
        .change(
            call,
            &request,
            |authorizer| {
                let key = authorizer.key_of_alias(&alias)?;
                Ok((authorizer.alias(&alias)?, key))
            },
            |(allowed, key)| {
                let state = allowed.state();
                let Some(key) = key.and_then(|key| state.key(&key)) else {
                    let addressed = call.context.addressed_region.as_ref();
                    let region = addressed.unwrap_or(region_of(state)?).clone();
                    return Err(KmsError::AliasNotFound(AliasArn {
                        region,
                        account,
                        alias: alias.clone(),
                    })
                    .into());
                };

                let alias = alias.clone();
                let command = if state.is_partner_copy(key) {
                    Command::DeleteAliasOf(SetAlias { alias, key: key.name })
                } else {
                    Command::DeleteAlias(DeleteAlias { account, alias })
                };
                Ok(AuthorizedChange::new(allowed, command))
            },
        )
        .await?;
    Ok(v1::DeleteAliasResponse {})
}
