//! Creates and deletes proxy stores, and changes their keys and credentials.
//!
//! A fenced region refuses the commands that grant access, and accepts those that revoke it.

use crate::commands::Outcome;
use crate::key_states::usable::wrong_origin;
use crate::model::error::StateProblem;
use crate::model::identity::AccountStatus;
use crate::model::proxy_store::{
    AddProxyCredential, CreateProxyStore, DeleteProxyStore, OFFERED_KEYS_MAX, OfferKey, OfferedKey,
    PROXY_CREDENTIALS_MAX, PROXY_STORE_NAME_CHARS_MAX, PROXY_STORES_MAX, ProxyStore, RemoveProxyCredential,
    WithdrawKey,
};
use crate::model::rows::{Row, RowKey};
use crate::rules::region::check_wrapping_key;
use crate::vocabulary::{AccountId, KeyOrigin, KeySpec};
use crate::{Changes, KmsError, Proposal, Reply, State};
use std::sync::Arc;

pub(crate) fn create(state: &State, proposal: &Proposal, command: &CreateProxyStore) -> Outcome {
    state.check_fence()?;
    let name = &command.name;
    check_name(name)?;
    check_account(state, command.account)?;
    if state.existing_proxy_store(name).is_ok() || state.proxy_store_at(&command.path_prefix).is_some() {
        return Err(KmsError::AlreadyExists(format!(
            "proxy store {name} already exists"
        )));
    }
    if state.proxy_stores().len() >= PROXY_STORES_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "this region has reached its limit of {PROXY_STORES_MAX} proxy stores; delete one first"
        )));
    }
    put(ProxyStore {
        name: name.clone(),
        account: command.account,
        path_prefix: command.path_prefix,
        aws_region: command.aws_region.clone(),
        creation_date: proposal.time,
        keys: Vec::new(),
        credentials: Vec::new(),
    })
}

pub(crate) fn delete(state: &State, command: &DeleteProxyStore) -> Outcome {
    let store = state.existing_proxy_store(&command.store)?;
    if !store.keys.is_empty() {
        return Err(KmsError::IdentityConflict(format!(
            "cannot delete proxy store {}: it still offers keys ({}). Withdraw them first",
            store.name,
            store.keys.len()
        )));
    }
    let mut changes = Changes::none();
    changes.remove(RowKey::ProxyStore(store.name.clone()));
    Ok((Reply::Done, changes))
}

pub(crate) fn offer_key(state: &State, command: &OfferKey) -> Outcome {
    let offer = command.offer;
    let mut store = ProxyStore::clone(state.existing_proxy_store(&command.store)?);
    if !offer.encrypt && !offer.decrypt {
        return Err(KmsError::Validation(
            "a key must be offered for encryption, decryption or both".into(),
        ));
    }
    if command.grants_access(state) {
        state.check_fence()?;
        check_offerable(state, &store, &offer)?;
    }
    store.keys.retain(|other| other.key_id != offer.key_id);
    if store.keys.len() >= OFFERED_KEYS_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "proxy store {} has reached its limit of {OFFERED_KEYS_MAX} keys; create another store",
            store.name
        )));
    }
    let position = store.keys.partition_point(|other| other.key_id < offer.key_id);
    store.keys.insert(position, offer);
    put(store)
}

impl OfferKey {
    /// Whether the command permits an operation that the store does not permit yet.
    pub fn grants_access(&self, state: &State) -> bool {
        let store = state.existing_proxy_store(&self.store).ok();
        let held = store.and_then(|store| store.offer(self.offer.key_id));
        held.is_none_or(|held| (self.offer.encrypt && !held.encrypt) || (self.offer.decrypt && !held.decrypt))
    }
}

pub(crate) fn withdraw_key(state: &State, command: &WithdrawKey) -> Outcome {
    let mut store = ProxyStore::clone(state.existing_proxy_store(&command.store)?);
    let key_id = command.key_id;
    if store.offer(key_id).is_none() {
        return Err(KmsError::NotFound(format!(
            "proxy store {} does not offer key {key_id}",
            store.name
        )));
    }
    store.keys.retain(|offer| offer.key_id != key_id);
    put(store)
}

pub(crate) fn add_credential(state: &State, command: &AddProxyCredential) -> Outcome {
    state.check_fence()?;
    let mut store = ProxyStore::clone(state.existing_proxy_store(&command.store)?);
    let id = &command.credential.access_key_id;
    if store.credential(id).is_some() {
        return Err(KmsError::AlreadyExists(format!(
            "proxy store {} already has credential {id}",
            store.name
        )));
    }
    if store.credentials.len() >= PROXY_CREDENTIALS_MAX {
        return Err(KmsError::LimitExceeded(format!(
            "proxy store {} has reached its limit of {PROXY_CREDENTIALS_MAX} credentials; remove the one that \
             is not in use",
            store.name
        )));
    }
    check_wrapping_key(state, &command.credential.secret)?;
    store.credentials.push(command.credential.clone());
    put(store)
}

pub(crate) fn remove_credential(state: &State, command: &RemoveProxyCredential) -> Outcome {
    let mut store = ProxyStore::clone(state.existing_proxy_store(&command.store)?);
    if store.credential(&command.access_key_id).is_none() {
        // The input is not quoted, because it may be the secret, given by mistake.
        return Err(KmsError::NotFound(format!(
            "proxy store {} has no credential with this access key id",
            store.name
        )));
    }
    store
        .credentials
        .retain(|credential| credential.access_key_id != command.access_key_id);
    put(store)
}

fn put(store: ProxyStore) -> Outcome {
    let mut changes = Changes::none();
    changes.put(Row::ProxyStore(Arc::new(store)));
    Ok((Reply::Done, changes))
}

fn check_name(name: &str) -> Result<(), KmsError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if (1..=PROXY_STORE_NAME_CHARS_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(KmsError::Validation(format!(
        "the name of a proxy store must have 1 to {PROXY_STORE_NAME_CHARS_MAX} characters from A-Z, a-z, 0-9, \
         hyphen, underscore and period"
    )))
}

/// An account that uses only client certificates has no row, and is recognized by its keys.
fn check_account(state: &State, account: AccountId) -> Result<(), KmsError> {
    let exists = match state.account(account) {
        Some(row) => row.status != AccountStatus::Deleted,
        None => state.key_count_of(account) > 0,
    };
    if !exists {
        return Err(KmsError::NotFound(format!(
            "account {account} does not exist in this region"
        )));
    }
    Ok(())
}

/// The proxy needs symmetric material that this region holds. A key that is disabled or awaits its import may
/// be offered, because its owner can make it usable.
fn check_offerable(state: &State, store: &ProxyStore, offer: &OfferedKey) -> Result<(), KmsError> {
    let (key, arn) = state.existing_key(&store.key_name(offer.key_id))?;
    if key.spec != KeySpec::SymmetricDefault {
        return Err(KmsError::InvalidKeyUsage(format!(
            "{arn} has key spec {}, but a proxy store can offer only SYMMETRIC_DEFAULT keys",
            key.spec
        )));
    }
    if !matches!(key.origin, KeyOrigin::AwsKms | KeyOrigin::External) {
        return Err(wrong_origin(key, &arn));
    }
    if state.is_service_key(&key.name) {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} belongs to a service, and cannot be offered by a proxy store"
        )));
    }
    if key.deletion.is_some() {
        return Err(KmsError::InvalidState(arn, StateProblem::PendingDeletion));
    }
    Ok(())
}
