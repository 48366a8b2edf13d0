//! The ListGrants operation.

use super::format::{display_principal, entry};
use itertools::{Either, Itertools};
use kms_authz::key_policy::{find_principal, stored_session_arn};
use kms_domain::State;
use kms_domain::model::grant::Grant;
use kms_domain::model::key::KeyName;
use kms_domain::vocabulary::GrantId;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::page::Listing;
use kms_service::validation::{KeyForms, reject_service_member};
use kms_service::{Call, Service};
use std::sync::Arc;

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

            let grantee = request.grantee_principal.as_deref();
            let grants = match (wanted, grantee) {
                (Some(id), _) => {
                    let is_after_marker = Some(id) > after;
                    let grant = if is_after_marker {
                        state.grant(&name, &id)
                    } else {
                        None
                    };
                    Either::Left(grant.into_iter())
                }
                (None, Some(arn)) => Either::Right(Either::Left(candidates(state, name, arn, after))),
                (None, None) => Either::Right(Either::Right(state.grants_after(name, after))),
            };

            let page = service.page(
                &listing,
                grants.filter(|grant| {
                    grantee.is_none_or(|arn| display_principal(state, &grant.grantee) == arn)
                }),
                |grant| grant.id.to_string(),
                |grant| entry(state, region, grant),
            )?;

            Ok(v1::ListGrantsResponse {
                truncated: page.next_marker.is_some(),
                grants: page.entries,
                next_marker: page.next_marker,
                gaps: Vec::new(),
            })
        })
        .await
}

/// The grants whose grantee may be displayed as `arn`, by id. Users and roles can be renamed and deleted, so this
/// looks up every form in which such a grantee can be stored.
fn candidates<'a>(
    state: &'a State,
    key: KeyName,
    arn: &str,
    after: Option<GrantId>,
) -> impl Iterator<Item = &'a Arc<Grant>> + use<'a> {
    let mut forms = vec![arn.to_owned()];
    forms.extend(find_principal(state, arn).map(|row| row.id.to_string()));
    forms.extend(stored_session_arn(state, arn));

    let mut lists = Vec::new();
    for form in &forms {
        lists.push(state.grants_to(key, form, after));
    }
    lists
        .into_iter()
        .kmerge_by(|one: &&'a Arc<Grant>, other: &&'a Arc<Grant>| one.id < other.id)
        .dedup_by(|one: &&'a Arc<Grant>, other: &&'a Arc<Grant>| one.id == other.id)
}

/// Parses a `GrantId` parameter.
pub(super) fn grant_id(text: &str) -> Result<GrantId, OperationError> {
    text.parse().map_err(|_| OperationError::InvalidGrantId)
}
