//! The DescribeKey operation.

use kms_domain::Operation;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::{AliasName, KeyId, KeyReference};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::Authorizer;
use kms_service::metadata::key_metadata;
use kms_service::service_keys::ensure_service_key;
use kms_service::validation::{KeyForms, grant_tokens};
use kms_service::{Call, Service};

/// Returns a key's metadata. As in AWS, describing the unused alias of a configured service creates its
/// key.
pub(crate) async fn describe_key(
    service: &Service,
    call: &Call,
    request: v1::DescribeKeyRequest,
) -> Result<v1::DescribeKeyResponse, OperationError> {
    grant_tokens(&request.grant_tokens)?;
    let key_id = request.key_id.as_str();
    let mut key_metadata = match service_alias(service, call, key_id) {
        Some((name, alias))
            if service
                .read(call, |authorizer| lacks_key(authorizer, call, &alias))
                .await? =>
        {
            Box::pin(create_service_key(service, call, name, key_id)).await?
        }
        _ => Some(
            service
                .read(call, |authorizer| describe(service, authorizer, key_id))
                .await?,
        ),
    };
    if let Some(addressed) = &call.context.addressed_region
        && let Some(metadata) = &mut key_metadata
        && let Some(copies) = &mut metadata.multi_region_configuration
    {
        let is_primary = copies
            .primary_key
            .as_ref()
            .is_some_and(|key| key.region == addressed.as_str());
        copies.multi_region_key_type = if is_primary { "PRIMARY" } else { "REPLICA" }.to_owned();
        metadata.described_by = Some(service.region.to_string());
    }
    Ok(v1::DescribeKeyResponse { key_metadata })
}

/// If `key_id` is the alias of a configured service in the caller's account, returns the service and the
/// alias.
fn service_alias<'a>(service: &'a Service, call: &Call, key_id: &str) -> Option<(&'a str, AliasName)> {
    // A stand-in must not create a key for another region.
    if call.context.addressed_region.is_some() {
        return None;
    }
    let alias = match key_id.parse().ok()? {
        KeyReference::Alias(alias) => alias,
        KeyReference::AliasArn(arn) if arn.account == call.account() && arn.region == service.region => {
            arn.alias
        }
        _ => return None,
    };
    let (name, _) = service
        .services
        .get_key_value(alias.as_str().strip_prefix("alias/aws/")?)?;
    Some((name, alias))
}

/// Creates a service's key and describes it. The audit trail records this as a CreateKey call by the
/// caller.
async fn create_service_key(
    service: &Service,
    call: &Call,
    name: &str,
    key_id: &str,
) -> Result<Option<v1::KeyMetadata>, OperationError> {
    let creation = Call::new(Operation::CreateKey, call.context.clone(), None, call.deadline);
    let request = v1::CreateKeyRequest {
        description: Some(format!("Created by DescribeKey on alias/aws/{name}")),
        ..Default::default()
    };
    let created = service.handle(creation, Ok(request), |creation, _| async move {
        ensure_service_key(service, &creation, name, call.account()).await?;
        let key_metadata = Some(
            service
                .read_latest(call, |authorizer| describe(service, authorizer, key_id))
                .await?,
        );
        Ok(v1::CreateKeyResponse { key_metadata })
    });
    Ok(created.await?.key_metadata)
}

fn describe(
    service: &Service,
    authorizer: &Authorizer<'_>,
    key_id: &str,
) -> Result<v1::KeyMetadata, OperationError> {
    let key = authorizer.key("keyId", key_id, KeyForms::Any)?;
    let state = key.state();
    let outage_protection = if service.stand_in.regions.is_empty() {
        None
    } else {
        service.outage_protection(state, key.row())
    };
    Ok(v1::KeyMetadata {
        outage_protection,
        ..key_metadata(state, key.row(), key.arn())
    })
}

/// Whether the alias has no key yet. In that case the caller needs permission to describe the alias, or a key
/// whose id is not known yet.
fn lacks_key(authorizer: &Authorizer<'_>, call: &Call, alias: &AliasName) -> Result<bool, OperationError> {
    let account = call.account();
    if authorizer.caller()?.state().alias(account, alias).is_some() {
        return Ok(false);
    }
    let key_id = KeyId::uuid(uuid::Uuid::new_v4().into_bytes());
    authorizer
        .new_key(KeyName { account, key_id })
        .or_else(|_| authorizer.alias(alias))?;
    Ok(true)
}
