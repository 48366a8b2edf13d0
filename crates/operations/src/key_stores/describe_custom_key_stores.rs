//! The DescribeCustomKeyStores operation.

use super::parameters::{check_id, check_name};
use kms_domain::model::key_store::KeyStore;
use kms_domain::vocabulary::{KeyStoreException, KeyStoreId};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::metadata::timestamp;
use kms_service::page::Listing;
use kms_service::{Call, Service};

/// Describes the account's key stores in order of id, or the one that the request names.
pub(crate) async fn describe_custom_key_stores(
    service: &Service,
    call: &Call,
    request: v1::DescribeCustomKeyStoresRequest,
) -> Result<v1::DescribeCustomKeyStoresResponse, OperationError> {
    let account = call.account();
    let id = request.custom_key_store_id.as_deref();
    let name = request.custom_key_store_name.as_deref();
    id.map_or(Ok(()), check_id)?;
    name.map_or(Ok(()), |name| check_name("customKeyStoreName", name))?;
    if id.is_some() && name.is_some() {
        let text = "You cannot specify CustomKeyStoreId and CustomKeyStoreName in the same request.";
        return Err(KmsError::Validation(text.into()).into());
    }

    let listing = Listing::new("DescribeCustomKeyStores", account, request.limit, 100, 1_000)?;
    let after: Option<KeyStoreId> = service.position(&listing, request.marker.as_deref())?;

    service
        .read(call, |authorizer| {
            let allowed = authorizer.account()?;
            let state = allowed.state();

            let mut stores = state.key_stores_of(account);
            let selected = match (id, name) {
                (Some(id), _) => vec![state.resolve_key_store(account, id)?],
                (_, Some(name)) => vec![
                    stores
                        .find(|store| store.name == name)
                        .ok_or_else(|| no_such_name(name))?,
                ],
                (None, None) => stores.collect(),
            };

            let page = service.page(
                &listing,
                selected.into_iter().filter(|store| Some(store.id) > after),
                |store| store.id.to_string(),
                |store| entry(state, store),
            )?;
            Ok(v1::DescribeCustomKeyStoresResponse {
                truncated: page.next_marker.is_some(),
                custom_key_stores: page.entries,
                next_marker: page.next_marker,
            })
        })
        .await
}

fn no_such_name(name: &str) -> KmsError {
    let text = format!("No custom key store is named '{}'.", name.escape_debug());
    KmsError::KeyStore(KeyStoreException::NotFound, text)
}

fn entry(state: &State, store: &KeyStore) -> v1::CustomKeyStoresListEntry {
    let hsm = store.hsm();
    let failure = store.failure.as_ref();
    let rejection = if failure.is_some() {
        store.rejected_by.keys().next()
    } else {
        None
    };
    v1::CustomKeyStoresListEntry {
        custom_key_store_id: store.id.to_string(),
        custom_key_store_name: store.name.clone(),
        cloud_hsm_cluster_id: hsm.map(|hsm| hsm.cluster_id.clone()),
        trust_anchor_certificate: hsm.map(|hsm| hsm.trust_anchor.clone()),
        connection_state: store.state.to_string(),
        connection_error_code: failure.map(|failure| failure.code.to_string()),
        creation_date: Some(timestamp(store.creation_date)),
        custom_key_store_type: store.backend.store_type().to_string(),
        xks_proxy_configuration: store.proxy().map(|proxy| v1::XksProxyConfiguration {
            connectivity: "PUBLIC_ENDPOINT".to_owned(),
            access_key_id: proxy.access_key_id.clone(),
            uri_endpoint: proxy.uri_endpoint.clone(),
            uri_path: proxy.uri_path.clone(),
            vpc_endpoint_service_name: None,
            vpc_endpoint_service_owner: None,
        }),
        connection_error_detail: rejection.map(|member| format!("HSM {member} rejected the password")),
        restored: Some(store.restored),
        restored_key_count: (store.restored && hsm.is_some())
            .then(|| i32::try_from(state.keys_in_store(store.id).count()).unwrap_or(i32::MAX)),
    }
}
