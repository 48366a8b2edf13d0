//! CreateKey in a custom key store.

use crate::commands::Outcome;
use crate::commands::keys::create_key::create;
use crate::model::key::Rotation;
use crate::model::key_store::{CreateKeyInStore, KeyStore};
use crate::vocabulary::{KeySpec, KeyStoreException};
use crate::{KmsError, Proposal, State};

/// Maximum length of an external key's id, in bytes.
const XKS_KEY_ID_BYTES_MAX: usize = 128;

/// Creates a single-Region symmetric encryption key in a connected key store.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &CreateKeyInStore) -> Outcome {
    let store = state.resolve_key_store(command.key.name.account, command.store.id.as_str())?;
    check_shape(store, command)?;
    state.check_fence()?;
    store.check_connected()?;
    // Another cluster or proxy may stand behind the key store by now. Repeating the proposal cannot help, so
    // this is not a stale guard.
    if store.revision != command.store_revision {
        let rule = "its connection or settings changed while the key was being created; try again";
        return Err(store.invalid_state(rule));
    }
    if let Some(xks_key_id) = &command.store.xks_key_id
        && let Some(other) = state.key_with_external_id(store.id, xks_key_id)
    {
        let text = format!("Key {} already uses the external key {xks_key_id}.", other.key_id);
        return Err(KmsError::KeyStore(KeyStoreException::XksKeyAlreadyInUse, text));
    }
    let binding = Some(&command.store);
    create(state, proposal, &command.key, Rotation::default(), binding)
}

fn check_shape(store: &KeyStore, command: &CreateKeyInStore) -> Result<(), KmsError> {
    let key = &command.key;
    if key.origin != store.backend.origin() {
        return Err(KmsError::Validation(format!(
            "Origin {} is not valid for custom key store {}, whose keys have Origin {}.",
            key.origin,
            store.id,
            store.backend.origin()
        )));
    }
    if key.spec != KeySpec::SymmetricDefault || key.multi_region.is_some() {
        return Err(KmsError::UnsupportedOperation(
            "A custom key store can hold only single-Region keys with KeySpec SYMMETRIC_DEFAULT.".into(),
        ));
    }
    let is_valid = match &command.store.xks_key_id {
        Some(id) => store.proxy().is_some() && (1..=XKS_KEY_ID_BYTES_MAX).contains(&id.len()),
        None => store.hsm().is_some(),
    };
    if !is_valid {
        return Err(KmsError::Validation(format!(
            "A key needs an XksKeyId of 1 to {XKS_KEY_ID_BYTES_MAX} characters if and only if its Origin is \
             EXTERNAL_KEY_STORE."
        )));
    }
    Ok(())
}
