//! The TagResource operation.

use kms_domain::Command;
use kms_domain::model::command::TagResource;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{KeyForms, tags};
use kms_service::{Call, Service};

/// Adds tags to a key or replaces their values.
pub(crate) async fn tag_resource(
    service: &Service,
    call: &Call,
    request: v1::TagResourceRequest,
) -> Result<v1::TagResourceResponse, OperationError> {
    let tags = tags(request.tags.clone())?;
    let requested_tags = tags.iter().cloned().collect();
    service
        .change(
            call,
            &request,
            |authorizer| {
                authorizer
                    .with_tags(&requested_tags)
                    .key("keyId", &request.key_id, KeyForms::IdOrArn)
            },
            |key| {
                Ok(key.to_change(Command::TagResource(TagResource {
                    key: key.name(),
                    tags: tags.clone(),
                })))
            },
        )
        .await?;
    Ok(v1::TagResourceResponse {})
}
