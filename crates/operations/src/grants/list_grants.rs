//! The ListGrants operation.

use super::format::entry;
use itertools::Either;
use kms_domain::vocabulary::GrantId;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::page::Listing;
use kms_service::validation::{KeyForms, reject_service_member};
use kms_service::{Call, Service};

/// Lists the grants on a key, optionally filtered by grantee or grant id.
pub(crate) async fn list_grants(
    service: &Service,
    call: &Call,
    request: v1::ListGrantsRequest,
) -> Result<v1::ListGrantsResponse, OperationError> {
    reject_service_member(
        "GranteeServicePrincipal",
        request.grantee_service_principal.as_ref(),
    )?;
    let listing = Listing::new("ListGrants", call.account(), request.limit, 50, 1_000)?;
    let after: Option<GrantId> = service.position(&listing, request.marker.as_deref())?;
    let wanted = request.grant_id.as_deref().map(grant_id).transpose()?;

    service
        .read(call, |authorizer| {
            let key = authorizer.key("keyId", &request.key_id, KeyForms::IdOrArn)?;
            let state = key.state();
            let name = key.name();
            let region = &key.arn().region;

            let grants = match wanted {
                Some(id) => {
                    let is_after_marker = Some(id) > after;
                    let grant = if is_after_marker {
                        state.grant(&name, &id)
                    } else {
                        None
                    };
                    Either::Left(grant.into_iter())
                }
                None => Either::Right(state.grants_after(name, after)),
            };
            let grantee = request.grantee_principal.as_ref();
            let page = service.page(
                &listing,
                grants.filter(|grant| {
                    grantee.is_none_or(|arn| entry(state, region, grant).grantee_principal == *arn)
                }),
                |grant| grant.id.to_string(),
                |grant| entry(state, region, grant),
            )?;

            Ok(v1::ListGrantsResponse {
                truncated: page.next_marker.is_some(),
                grants: page.entries,
                next_marker: page.next_marker,
            })
        })
        .await
}

/// Parses a `GrantId` parameter.
pub(super) fn grant_id(text: &str) -> Result<GrantId, OperationError> {
    text.parse().map_err(|_| OperationError::InvalidGrantId)
}
