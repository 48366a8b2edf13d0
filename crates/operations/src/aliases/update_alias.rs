//! The UpdateAlias operation.

use kms_domain::Command;
use kms_domain::model::command::SetAlias;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{alias_name, target_key};
use kms_service::{Call, Service};

/// Points an alias to another key of the same type and usage. The caller needs permission on the alias
/// and on both keys.
pub(crate) async fn update_alias(
    service: &Service,
    call: &Call,
    request: v1::UpdateAliasRequest,
) -> Result<v1::UpdateAliasResponse, OperationError> {
    let alias = alias_name(&request.alias_name)?;
    let target = target_key(&request.target_key_id)?;
    service
        .change(
            call,
            &request,
            |authorizer| {
                authorizer.alias(&alias)?;
                authorizer.key_of_alias(&alias)?;
                authorizer.alias_target(&alias, target)
            },
            |key| {
                Ok(key.to_change(Command::UpdateAlias(SetAlias {
                    alias: alias.clone(),
                    key: key.name(),
                })))
            },
        )
        .await?;
    Ok(v1::UpdateAliasResponse {})
}
