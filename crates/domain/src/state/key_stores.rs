//! Queries about custom key stores and their keys.

use super::State;
use crate::model::error::KmsError;
use crate::model::key::{Key, KeyName};
use crate::model::key_store::{DeletedHsmKey, KeyStore};
use crate::vocabulary::{AccountId, KeyStoreException, KeyStoreId};
use std::sync::Arc;

impl State {
    /// Returns the key store with this id, in any account.
    pub fn key_store(&self, id: &KeyStoreId) -> Option<&Arc<KeyStore>> {
        self.key_stores.get(id)
    }

    /// All key stores of the region, by id.
    pub fn key_stores(&self) -> impl ExactSizeIterator<Item = &Arc<KeyStore>> {
        self.key_stores.values()
    }

    /// The key stores of an account, by id.
    pub fn key_stores_of(&self, account: AccountId) -> impl Iterator<Item = &Arc<KeyStore>> {
        self.key_stores().filter(move |store| store.account == account)
    }

    /// Resolves a `CustomKeyStoreId` parameter. Key stores cannot be used across accounts.
    ///
    /// # Errors
    /// [`KeyStoreException::NotFound`].
    pub fn resolve_key_store(&self, account: AccountId, id: &str) -> Result<&Arc<KeyStore>, KmsError> {
        let store = id.parse().ok().and_then(|id| self.key_store(&id));
        store
            .filter(|store| store.account == account)
            .ok_or_else(|| not_found(id))
    }

    /// Like [`State::key_store`], for a command.
    pub(crate) fn existing_key_store(&self, id: &KeyStoreId) -> Result<&Arc<KeyStore>, KmsError> {
        self.key_store(id).ok_or_else(|| not_found(id.as_str()))
    }

    /// The key store that holds `key`, if any. A key store cannot be deleted before its keys.
    pub fn key_store_of(&self, key: &Key) -> Option<&Arc<KeyStore>> {
        self.key_store(&key.store.as_ref()?.id)
    }

    /// The keys of a key store, including those that are pending deletion.
    pub fn keys_in_store(&self, id: KeyStoreId) -> impl Iterator<Item = &Arc<Key>> {
        let entries = self.derived.keys_by_store.range((id, None, KeyName::FIRST)..);
        let own = entries.take_while(move |(store, ..)| *store == id);
        own.filter_map(|(.., name)| self.keys.get(name))
    }

    /// The key of an external key store that uses this external key.
    pub fn key_with_external_id(&self, id: KeyStoreId, xks_key_id: &str) -> Option<KeyName> {
        let first = (id, Some(xks_key_id.to_owned()), KeyName::FIRST);
        let (store, external, name) = self.derived.keys_by_store.range(first..).next()?;
        (*store == id && external.as_deref() == Some(xks_key_id)).then_some(*name)
    }

    /// Returns the tombstone of a key that was deleted from an HSM key store.
    pub fn deleted_hsm_key(&self, store: KeyStoreId, key: &KeyName) -> Option<&Arc<DeletedHsmKey>> {
        self.deleted_hsm_keys.get(&(store, *key))
    }

    /// The tombstones of all keys that were deleted from an HSM key store.
    pub fn deleted_hsm_keys_of(&self, store: KeyStoreId) -> impl Iterator<Item = &Arc<DeletedHsmKey>> {
        let rows = self.deleted_hsm_keys.range((store, KeyName::FIRST)..);
        rows.map(|(_, row)| row).take_while(move |row| row.store == store)
    }

    /// The number of encryptions under an HSM key that nodes have reported.
    pub fn encryption_count(&self, key: &KeyName) -> u64 {
        self.encryption_counts.get(key).map_or(0, |row| row.count)
    }

    /// The encryption counts of all HSM keys that have been used.
    pub fn encryption_counts(&self) -> impl Iterator<Item = (KeyName, u64)> {
        self.encryption_counts.values().map(|row| (row.key, row.count))
    }
}

fn not_found(id: &str) -> KmsError {
    let text = format!("Custom key store '{}' does not exist.", id.escape_debug());
    KmsError::KeyStore(KeyStoreException::NotFound, text)
}
