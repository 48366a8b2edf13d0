//! CreateCustomKeyStore.

use super::{check_settings, put};
use crate::commands::Outcome;
use crate::model::key_store::{CreateKeyStore, KEY_STORES_MAX, KEY_STORES_PER_ACCOUNT_MAX, KeyStore};
use crate::rules::region::check_wrapping_key;
use crate::vocabulary::{AccountId, ConnectionState};
use crate::{KmsError, Proposal, Reply, State};
use std::collections::BTreeMap;

/// Creates a disconnected key store.
pub(crate) fn handle(state: &State, proposal: &Proposal, command: &CreateKeyStore) -> Outcome {
    state.check_fence()?;
    check_wrapping_key(state, &command.secret)?;
    let id = command.id;
    if state.key_store(&id).is_some() {
        return Err(KmsError::Internal(format!(
            "custom key store id {id} is already in use"
        )));
    }
    let store = KeyStore {
        id,
        account: command.account,
        name: command.name.clone(),
        creation_date: proposal.time,
        backend: command.backend.clone(),
        secret: command.secret.clone(),
        secret_date: proposal.time,
        secret_revision: 1,
        state: ConnectionState::Disconnected,
        failure: None,
        revision: 1,
        login_started: false,
        rejected_by: BTreeMap::new(),
        restored: false,
    };
    check_settings(state, &store)?;
    check_quotas(state, command.account)?;
    put(store).map(|(_, changes)| (Reply::KeyStoreCreated { id }, changes))
}

fn check_quotas(state: &State, account: AccountId) -> Result<(), KmsError> {
    if state.key_stores_of(account).count() >= KEY_STORES_PER_ACCOUNT_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "account {account} has reached its quota of {KEY_STORES_PER_ACCOUNT_MAX} custom key stores"
        )));
    }
    if state.key_stores().len() >= KEY_STORES_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "this region has reached its limit of {KEY_STORES_MAX} custom key stores"
        )));
    }
    Ok(())
}
