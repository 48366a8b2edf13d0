//! The UntagResource operation.

use kms_domain::Command;
use kms_domain::model::command::UntagResource;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::tag_keys;
use kms_service::{Call, Service};

/// Removes tags from a key. Tags that the key does not have are ignored.
pub(crate) async fn untag_resource(
    service: &Service,
    call: &Call,
    request: v1::UntagResourceRequest,
) -> Result<v1::UntagResourceResponse, OperationError> {
    tag_keys(&request.tag_keys)?;
    service
        .change_key(call, &request, ("keyId", &request.key_id), |key| {
            Command::UntagResource(UntagResource {
                key: key.name(),
                tag_keys: request.tag_keys.clone(),
            })
        })
        .await?;
    Ok(v1::UntagResourceResponse {})
}
