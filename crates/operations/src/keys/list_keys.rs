//! The ListKeys operation.

mod query;
mod search;
mod visible;

use itertools::Either;
use kms_domain::state::Direction;
use kms_domain::vocabulary::{KeyArn, KeyId};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::region_of;
use kms_service::page::Listing;
use kms_service::stand_in::listing_gaps;
use kms_service::validation::constraint;
use kms_service::{Call, Service};

/// Lists the account's keys in the addressed region, sorted by key id unless the request has a search.
pub(crate) async fn list_keys(
    service: &Service,
    call: &Call,
    request: v1::ListKeysRequest,
) -> Result<v1::ListKeysResponse, OperationError> {
    let account = call.account();
    for owner in &request.resource_owners {
        if !matches!(owner.as_str(), "SELF" | "OTHER_ACCOUNTS_VIA_RAM") {
            let set = "Member must satisfy enum value set: [SELF, OTHER_ACCOUNTS_VIA_RAM]";
            return Err(constraint("resourceOwners", owner, set).into());
        }
    }
    let own_keys = request.resource_owners.is_empty() || request.resource_owners.iter().any(|o| o == "SELF");

    service.check_lists_here(call)?;
    if request.search.is_some() {
        return Box::pin(search::search_keys(service, call, request, own_keys)).await;
    }

    let listing = Listing::new("ListKeys", account, request.limit, 100, 1_000)?;
    let after: Option<KeyId> = service.position(&listing, request.marker.as_deref())?;
    service
        .read(call, |authorizer| {
            let allowed = authorizer.account()?;
            let state = allowed.state();
            let (region, ids) = match authorizer.managed_region()? {
                Some(managed) => (managed, Either::Left(state.key_ids_in(managed, account, after))),
                None => (
                    region_of(state)?,
                    Either::Right(state.key_ids_of(account, after, Direction::Ascending)),
                ),
            };

            let page = service.page(
                &listing,
                ids.take_while(|_| own_keys),
                KeyId::to_string,
                |key_id| {
                    let arn = KeyArn {
                        region: region.clone(),
                        account,
                        key_id,
                    };
                    v1::KeyListEntry {
                        key_id: arn.key_id.to_string(),
                        key_arn: arn.to_string(),
                        details: None,
                    }
                },
            )?;

            Ok(v1::ListKeysResponse {
                truncated: page.next_marker.is_some(),
                keys: page.entries,
                next_marker: page.next_marker,
                total: None,
                aliases_hidden: None,
                new_key_copies: None,
                gaps: listing_gaps(state, call.context.addressed_region.as_ref(), "keys"),
            })
        })
        .await
}
