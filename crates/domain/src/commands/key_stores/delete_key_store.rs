//! DeleteCustomKeyStore.

use crate::commands::Outcome;
use crate::vocabulary::{ConnectionState, KeyStoreException, KeyStoreId};
use crate::{Changes, KmsError, Reply, RowKey, State};

/// Removes a disconnected key store that has no keys, with the tombstones of its former keys.
pub(crate) fn handle(state: &State, id: &KeyStoreId) -> Outcome {
    let store = state.existing_key_store(id)?;
    state.check_fence()?;
    if let Some(key) = state.keys_in_store(*id).next() {
        let text = format!(
            "Custom key store {id} still has keys, such as {}. Schedule their deletion, and wait until they \
             are deleted.",
            key.name.key_id
        );
        return Err(KmsError::KeyStore(KeyStoreException::HasKeys, text));
    }
    if store.state != ConnectionState::Disconnected {
        return Err(store.invalid_state("disconnect it before deleting it"));
    }
    let mut changes = Changes::none();
    changes.remove(RowKey::KeyStore(*id));
    for deleted in state.deleted_hsm_keys_of(*id) {
        changes.remove(RowKey::DeletedHsmKey(*id, deleted.key));
    }
    Ok((Reply::Done, changes))
}
