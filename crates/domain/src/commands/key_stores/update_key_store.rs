//! UpdateCustomKeyStore.

use super::{check_settings, put};
use crate::commands::Outcome;
use crate::model::key_store::{Backend, KeyStore, UpdateKeyStore};
use crate::rules::region::check_wrapping_key;
use crate::vocabulary::ConnectionState;
use crate::{KmsError, Proposal, State};

/// Changes a key store's name, settings or secret. A new password or cluster makes another login possible,
/// even if the password is the same as before.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &UpdateKeyStore) -> Outcome {
    let held = state.existing_key_store(&command.id)?;
    state.check_fence()?;
    if held.revision != command.revision {
        return Err(KmsError::StaleGuard);
    }

    let backend = command.backend.as_ref().unwrap_or(&held.backend);
    if backend.store_type() != held.backend.store_type() {
        return Err(KmsError::Validation(
            "the type of a custom key store cannot be changed".into(),
        ));
    }
    check_connection_state(held, backend, command.secret.is_some())?;

    let mut store = KeyStore::clone(held);
    if let Some(name) = &command.name {
        store.name.clone_from(name);
    }
    if let Some(secret) = &command.secret {
        check_wrapping_key(state, secret)?;
        store.secret = secret.clone();
        store.secret_date = proposal.time;
    }
    if command.secret.is_some() || *backend != held.backend {
        store.backend = backend.clone();
        store.secret_revision = store.secret_revision.saturating_add(1);
        store.rejected_by.clear();
        store.raise_revision();
    }

    check_settings(state, &store)?;
    put(store)
}

/// A connected key store can change its name and, if it is external, its credential and URI path.
fn check_connection_state(held: &KeyStore, backend: &Backend, sets_secret: bool) -> Result<(), KmsError> {
    let needs_disconnection = match (&held.backend, backend) {
        (Backend::Proxy(old), Backend::Proxy(new)) => old.uri_endpoint != new.uri_endpoint,
        (old, new) => sets_secret || old != new,
    };
    match held.state {
        ConnectionState::Disconnected => Ok(()),
        ConnectionState::Connected if !needs_disconnection => Ok(()),
        _ => Err(held.invalid_state("disconnect it before this update")),
    }
}
