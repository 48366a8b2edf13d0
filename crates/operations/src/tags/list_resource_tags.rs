//! The ListResourceTags operation.

use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::page::Listing;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};
use std::ops::Bound;

/// Lists a key's tags, sorted by tag key.
pub(crate) async fn list_resource_tags(
    service: &Service,
    call: &Call,
    request: v1::ListResourceTagsRequest,
) -> Result<v1::ListResourceTagsResponse, OperationError> {
    let listing = Listing::new("ListResourceTags", call.account(), request.limit, 50, 1_000)?;
    let after: Option<String> = service.position(&listing, request.marker.as_deref())?;
    service
        .read(call, |authorizer| {
            let key = authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn)?;
            let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let page = service.page(
                &listing,
                key.row().tags.range::<str, _>((from, Bound::Unbounded)),
                |(tag_key, _)| (*tag_key).clone(),
                |(tag_key, tag_value)| v1::Tag {
                    tag_key: tag_key.clone(),
                    tag_value: tag_value.clone(),
                },
            )?;
            Ok(v1::ListResourceTagsResponse {
                truncated: page.next_marker.is_some(),
                tags: page.entries,
                next_marker: page.next_marker,
            })
        })
        .await
}
