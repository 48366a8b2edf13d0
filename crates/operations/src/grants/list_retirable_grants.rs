//! The ListRetirableGrants operation.

use super::format::entry;
use kms_authz::key_policy::{find_principal, stored_session_arn};
use kms_domain::KmsError;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::GrantId;
use kms_platform::errors::OperationError;
use kms_policy::SessionArn;
use kms_proto::kms::v1;
use kms_service::authorization::region_of;
use kms_service::page::Listing;
use kms_service::stand_in::{check_has_grants, listing_gaps};
use kms_service::validation::{reject_service_member, text_within};
use kms_service::{Call, Service};

/// Lists the grants with a given retiring principal, on keys of any account. The principal must belong to
/// the caller's account.
pub(crate) async fn list_retirable_grants(
    service: &Service,
    call: &Call,
    request: v1::ListRetirableGrantsRequest,
) -> Result<v1::ListGrantsResponse, OperationError> {
    reject_service_member(
        "RetiringServicePrincipal",
        request.retiring_service_principal.as_ref(),
    )?;
    let arn = &request.retiring_principal;
    text_within("retiringPrincipal", arn, 1, 256)?;

    let listing = Listing::new("ListRetirableGrants", call.account(), request.limit, 50, 1_000)?;
    let after: Option<String> = service.position(&listing, request.marker.as_deref())?;
    let after = after
        .map(|position| key_and_id(&position).ok_or(KmsError::InvalidMarker))
        .transpose()?;

    service
        .read(call, |authorizer| {
            let allowed = authorizer.account()?;
            let state = allowed.state();
            let addressed = call.context.addressed_region.as_ref();
            let region = match addressed {
                Some(addressed) => {
                    check_has_grants(state, addressed, call.action)?;
                    addressed
                }
                None => region_of(state)?,
            };
            // A partner's own callers cannot see its copies, and a stand-in shows nothing else.
            let is_visible = |name: &KeyName| {
                state.key(name).is_some_and(|key| match addressed {
                    Some(_) => key.owner() == addressed,
                    None => !state.is_partner_copy(key),
                })
            };

            let row = find_principal(state, arn).filter(|row| row.account == call.account());
            let account = Some(format!("arn:aws:iam::{}:root", call.account())).filter(|root| root == arn);
            let is_own_session =
                SessionArn::of(arn).is_some_and(|session| session.account == call.account().as_str());
            let session = if is_own_session {
                stored_session_arn(state, arn)
            } else {
                None
            };
            let named = row
                .map(|row| row.id.to_string())
                .or(account)
                .or(session)
                .unwrap_or_default();

            let page = service.page(
                &listing,
                state.grants_retirable_by(&named, after, is_visible),
                |grant| format!("{}/{}", grant.key, grant.id),
                |grant| entry(state, region, grant),
            )?;
            Ok(v1::ListGrantsResponse {
                truncated: page.next_marker.is_some(),
                grants: page.entries,
                next_marker: page.next_marker,
                gaps: listing_gaps(state, addressed, "grants"),
            })
        })
        .await
}

fn key_and_id(position: &str) -> Option<(KeyName, GrantId)> {
    let (key, id) = position.rsplit_once('/')?;
    Some((key.parse().ok()?, id.parse().ok()?))
}
