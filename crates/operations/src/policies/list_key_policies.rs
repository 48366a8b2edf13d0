//! The ListKeyPolicies operation.

use kms_authz::key_policy::POLICY_NAME;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::page::Listing;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};

/// Lists the names of a key's policies. The only name is `default`.
pub(crate) async fn list_key_policies(
    service: &Service,
    call: &Call,
    request: v1::ListKeyPoliciesRequest,
) -> Result<v1::ListKeyPoliciesResponse, OperationError> {
    let listing = Listing::new("ListKeyPolicies", call.account(), request.limit, 100, 1_000)?;
    // This listing never issues a marker, so this rejects any marker that the caller sends.
    service.position::<String>(&listing, request.marker.as_deref())?;
    service
        .read(call, |authorizer| {
            authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn)?;
            Ok(v1::ListKeyPoliciesResponse {
                policy_names: vec![POLICY_NAME.to_owned()],
                next_marker: None,
                truncated: false,
            })
        })
        .await
}
