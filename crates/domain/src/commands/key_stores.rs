//! Handlers for custom key stores, and the checks that they share.

pub(super) mod connect_key_store;
pub(super) mod count_encryptions;
pub(super) mod create_key_in_store;
pub(super) mod create_key_store;
pub(super) mod delete_key_store;
pub(super) mod update_key_store;

use super::Outcome;
use crate::model::key_store::{Backend, KeyStore};
use crate::vocabulary::KeyStoreException;
use crate::{Changes, KmsError, Reply, Row, State};
use std::sync::Arc;

/// Maximum combined size of a key store's name and settings, in bytes. It exceeds what AWS KMS's individual
/// limits allow, which the proposer checks.
const TEXT_BYTES_MAX: usize = 24_576;

/// Writes a key store's row.
fn put(store: KeyStore) -> Outcome {
    let mut changes = Changes::none();
    changes.put(Row::KeyStore(Arc::new(store)));
    Ok((Reply::Done, changes))
}

/// Checks the size of a key store's settings, and that no other key store has its name, cluster or URI.
fn check_settings(state: &State, store: &KeyStore) -> Result<(), KmsError> {
    let backend_bytes = match &store.backend {
        Backend::Hsm(hsm) => hsm.cluster_id.len() + hsm.trust_anchor.len(),
        Backend::Proxy(proxy) => proxy.uri_endpoint.len() + proxy.uri_path.len() + proxy.access_key_id.len(),
    };
    if store.name.len() + backend_bytes > TEXT_BYTES_MAX {
        return Err(KmsError::Validation(format!(
            "the name and settings of a custom key store must not exceed {TEXT_BYTES_MAX} bytes"
        )));
    }
    let others = || state.key_stores().filter(|other| other.id != store.id);
    if let Some(other) = others().find(|other| other.account == store.account && other.name == store.name) {
        let text = format!("Custom key store {} already has this name.", other.id);
        return Err(KmsError::KeyStore(KeyStoreException::NameInUse, text));
    }
    others().try_for_each(|other| check_distinct(&store.backend, &other.backend))
}

/// The messages do not name the other key store, because it may belong to another account.
fn check_distinct(backend: &Backend, other: &Backend) -> Result<(), KmsError> {
    let (exception, what) = match (backend, other) {
        (Backend::Hsm(hsm), Backend::Hsm(other)) if hsm.cluster_id == other.cluster_id => {
            (KeyStoreException::ClusterInUse, hsm.cluster_id.clone())
        }
        (Backend::Proxy(proxy), Backend::Proxy(other))
            if proxy.uri_endpoint.eq_ignore_ascii_case(&other.uri_endpoint)
                && proxy.uri_path == other.uri_path =>
        {
            let uri = format!("{}{}", proxy.uri_endpoint, proxy.uri_path);
            (KeyStoreException::XksProxyUriInUse, uri)
        }
        _ => return Ok(()),
    };
    let text = format!("Another custom key store in this region already uses {what}.");
    Err(KmsError::KeyStore(exception, text))
}
