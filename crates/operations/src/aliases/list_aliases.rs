//! The ListAliases operation.

use kms_domain::KmsError;
use kms_domain::model::key::Alias;
use kms_domain::vocabulary::{AliasArn, AliasName, RegionName, Timestamp};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::region_of;
use kms_service::metadata::timestamp;
use kms_service::page::Listing;
use kms_service::stand_in::listing_gaps;
use kms_service::validation::KeyForms;
use kms_service::{Call, Service};

/// Lists the account's aliases in the addressed region, or those of one key, sorted by name.
pub(crate) async fn list_aliases(
    service: &Service,
    call: &Call,
    request: v1::ListAliasesRequest,
) -> Result<v1::ListAliasesResponse, OperationError> {
    if request.key_id.is_none() {
        service.check_lists_here(call)?;
    }

    let account = call.account();
    let listing = Listing::new("ListAliases", account, request.limit, 50, 1_000)?;
    let after: Option<AliasName> = service.position(&listing, request.marker.as_deref())?;
    service
        .read(call, |authorizer| {
            let allowed = authorizer.account()?;
            let state = allowed.state();
            let addressed = call.context.addressed_region.as_ref();
            let region = addressed.unwrap_or(region_of(state)?);
            let position_of = |alias: &&std::sync::Arc<Alias>| alias.alias.to_string();
            let entry = |alias: &std::sync::Arc<Alias>| entry(alias, region);
            let page = match &request.key_id {
                None => match authorizer.managed_region()? {
                    Some(managed) => service.page(
                        &listing,
                        state.aliases_in(managed, account, after.as_ref()),
                        |alias| alias.alias.to_string(),
                        |alias| entry(&alias),
                    ),
                    None => service.page(
                        &listing,
                        state.aliases_of(account, after.as_ref()),
                        position_of,
                        entry,
                    ),
                },
                Some(key_id) => {
                    let key = authorizer.key("keyId", key_id, KeyForms::IdOrArn)?;

                    if addressed.is_some()
                        && let Some(link) = key.row().link_in_force()
                        && !link.aliases.iter().eq(state.visible_aliases(key.row()))
                    {
                        return Err(KmsError::NotFound(
                            "This copy's aliases differ from the linked ones.".into(),
                        )
                        .into());
                    }
                    let rows: Vec<_> = state
                        .visible_aliases(key.row())
                        .filter(|name| after.as_ref().is_none_or(|after| *name > after))
                        .filter_map(|name| state.visible_alias(key.row(), name))
                        .collect();
                    service.page(&listing, rows.iter(), position_of, entry)
                }
            }?;
            Ok(v1::ListAliasesResponse {
                truncated: page.next_marker.is_some(),
                aliases: page.entries,
                next_marker: page.next_marker,
                // The aliases of one key are complete, because the key has a copy here.
                gaps: listing_gaps(state, addressed.filter(|_| request.key_id.is_none()), "aliases"),
            })
        })
        .await
}

fn entry(alias: &Alias, region: &RegionName) -> v1::AliasListEntry {
    let arn = AliasArn {
        region: region.clone(),
        account: alias.account,
        alias: alias.alias.clone(),
    };
    // A successor does not know the dates of an unprotected key's alias.
    let date = |date: Timestamp| (date != Timestamp::default()).then(|| timestamp(date));

    v1::AliasListEntry {
        alias_name: alias.alias.to_string(),
        alias_arn: arn.to_string(),
        target_key_id: Some(alias.key_id.to_string()),
        creation_date: date(alias.creation_date),
        last_updated_date: date(alias.last_updated_date),
    }
}
