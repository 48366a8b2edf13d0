//! ListOrphanedObjects and ListRestoredHsmKeys: how a key store's keys and the objects in its HSMs differ.

use crate::call::AdminCall;
use kms_domain::model::key_store::KeyStore;
use kms_domain::vocabulary::KeyStoreException;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::admin::v1;
use kms_service::validation::ECHO_CHARS_MAX;

/// The most keys in one response.
const RESTORED_KEYS_MAX: usize = 50_000;

impl AdminCall {
    /// Lists the objects in the HSMs that belong to no key of the store.
    pub(crate) async fn list_orphaned_objects(
        &self,
        request: v1::ListOrphanedObjectsRequest,
    ) -> Result<v1::ListOrphanedObjectsResponse, OperationError> {
        let view = self.view().await?;
        let store = hsm_store(&view.state, &request.key_store)?;
        view.state.check_fence()?;
        store.check_connected()?;
        self.key_stores.hsm.orphans(store).await
    }

    /// Lists the keys that connecting a restored store copies into every HSM that lacks them.
    pub(crate) async fn list_restored_hsm_keys(
        &self,
        request: v1::ListRestoredHsmKeysRequest,
    ) -> Result<v1::ListRestoredHsmKeysResponse, OperationError> {
        let view = self.view().await?;
        let store = hsm_store(&view.state, &request.key_store)?;
        let keys = || {
            let keys = view.state.keys_in_store(store.id);
            keys.filter(|key| store.restored && !key.was_destroyed())
        };
        let listed = keys().take(RESTORED_KEYS_MAX).map(|key| v1::RestoredHsmKey {
            key_id: key.name.key_id.to_string(),
            pending_deletion: key.deletion.is_some(),
        });
        Ok(v1::ListRestoredHsmKeysResponse {
            keys: listed.collect(),
            key_count: keys().count() as u64,
        })
    }
}

/// Finds an HSM key store of any account by its id or name.
fn hsm_store<'s>(state: &'s State, id_or_name: &str) -> Result<&'s KeyStore, KmsError> {
    let by_id = id_or_name.parse().ok().and_then(|id| state.key_store(&id));
    let mut named = state.key_stores().filter(|store| store.name == id_or_name);
    let shown: String = id_or_name.chars().take(ECHO_CHARS_MAX).collect();
    let store = match (by_id, named.next(), named.next()) {
        (Some(store), ..) | (None, Some(store), None) => store,
        (None, Some(_), Some(_)) => {
            let text = format!("Several accounts have a key store called {shown:?}. Use its id.");
            return Err(KmsError::Validation(text));
        }
        (None, None, _) => {
            let text = format!("No key store has the id or name {shown:?}.");
            return Err(KmsError::KeyStore(KeyStoreException::NotFound, text));
        }
    };
    match store.hsm() {
        Some(_) => Ok(store),
        None => Err(KmsError::UnsupportedOperation(format!(
            "{} is an external key store, which has no HSMs.",
            store.id
        ))),
    }
}
