//! The connection of a key store: ConnectCustomKeyStore, DisconnectCustomKeyStore and the nodes' reports.

use super::put;
use crate::commands::Outcome;
use crate::model::key_store::{
    ConnectionEvent, KeyStore, MEMBER_NAME_BYTES_MAX, REJECTING_MEMBERS_MAX, RecordRejectedPassword,
    ReportKeyStoreConnection,
};
use crate::vocabulary::{ConnectionErrorCode, ConnectionState, KeyStoreId};
use crate::{Changes, KmsError, Reply, State};

/// Starts an attempt to connect, unless the key store is already connecting or connected. The attempt fails
/// at once if an HSM has rejected the password.
pub(crate) fn connect(state: &State, id: &KeyStoreId) -> Outcome {
    let held = state.existing_key_store(id)?;
    state.check_fence()?;
    match held.state {
        ConnectionState::Disconnected => {}
        ConnectionState::Connecting | ConnectionState::Connected => {
            return Ok((Reply::Done, Changes::none()));
        }
        ConnectionState::Failed => return Err(held.invalid_state("disconnect it before connecting again")),
    }
    let mut store = KeyStore::clone(held);
    store.raise_revision();
    match held.rejected_by.first_key_value() {
        Some((member, code)) => fail_for_password(&mut store, member, *code),
        None => store.enter(ConnectionState::Connecting),
    }
    put(store)
}

/// Disconnects the key store, which makes its keys Unavailable. A fenced region allows this.
pub(crate) fn disconnect(state: &State, id: &KeyStoreId) -> Outcome {
    let mut store = KeyStore::clone(state.existing_key_store(id)?);
    if store.state == ConnectionState::Disconnected {
        return Err(store.invalid_state("there is no connection to end"));
    }
    store.enter(ConnectionState::Disconnected);
    store.raise_revision();
    put(store)
}

/// Records a step of the current attempt to connect.
pub(crate) fn report(state: &State, command: &ReportKeyStoreConnection) -> Outcome {
    let mut store = KeyStore::clone(state.existing_key_store(&command.id)?);
    match (store.state, &command.event) {
        (_, ConnectionEvent::LoginEnded) if store.login_started => store.login_started = false,
        _ if store.revision != command.revision => return Err(KmsError::StaleGuard),
        (ConnectionState::Connecting, ConnectionEvent::LoginStarted) if !store.login_started => {
            store.login_started = true;
        }
        (ConnectionState::Connecting, ConnectionEvent::Connected) => {
            store.enter(ConnectionState::Connected);
            store.restored = false;
        }
        (ConnectionState::Connecting | ConnectionState::Connected, ConnectionEvent::Failed(failure)) => {
            store.fail(failure.code, &failure.detail);
        }
        _ => return Err(KmsError::StaleGuard),
    }
    put(store)
}

/// Records that an HSM rejected the current password. A connected key store stays connected, because workers
/// that are already logged in keep serving.
pub(crate) fn record_rejection(state: &State, command: &RecordRejectedPassword) -> Outcome {
    let mut store = KeyStore::clone(state.existing_key_store(&command.id)?);
    if store.secret_revision != command.secret_revision {
        return Err(KmsError::StaleGuard);
    }
    store.rejected_by.insert(command.member.clone(), command.code);
    store.login_started = false;
    let fits =
        command.member.len() <= MEMBER_NAME_BYTES_MAX && store.rejected_by.len() <= REJECTING_MEMBERS_MAX;
    if store.hsm().is_none() || !fits {
        return Err(KmsError::Validation(format!(
            "only an HSM key store can record rejections, by at most {REJECTING_MEMBERS_MAX} HSMs with names of \
             at most {MEMBER_NAME_BYTES_MAX} bytes"
        )));
    }
    if store.state == ConnectionState::Connecting {
        fail_for_password(&mut store, &command.member, command.code);
    }
    put(store)
}

/// The detail enters replicated state, so a release freezes its wording.
fn fail_for_password(store: &mut KeyStore, member: &str, code: ConnectionErrorCode) {
    let detail = format!(
        "HSM {member} rejected the password. It is not tried again until UpdateCustomKeyStore sets the password."
    );
    store.fail(code, &detail);
}
