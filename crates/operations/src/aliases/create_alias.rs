//! The CreateAlias operation.

use kms_domain::Command;
use kms_domain::model::command::SetAlias;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{alias_name, target_key};
use kms_service::{Call, Service};

/// Creates an alias for a key. The caller needs permission on both the alias and the key.
pub(crate) async fn create_alias(
    service: &Service,
    call: &Call,
    request: v1::CreateAliasRequest,
) -> Result<v1::CreateAliasResponse, OperationError> {
    let alias = alias_name(&request.alias_name)?;
    if alias.is_reserved() {
        return Err(OperationError::ReservedAlias);
    }
    let target = target_key(&request.target_key_id)?;
    service
        .change(
            call,
            &request,
            |authorizer| {
                authorizer.alias(&alias)?;
                authorizer.alias_target(&alias, target)
            },
            |key| {
                Ok(key.to_change(Command::CreateAlias(SetAlias {
                    alias: alias.clone(),
                    key: key.name(),
                })))
            },
        )
        .await?;
    Ok(v1::CreateAliasResponse {})
}
