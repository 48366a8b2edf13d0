//! Creates and uses keys in the HSMs.
//!
//! Callers receive no names, paths or vendor messages. `kmsctl key-stores status` shows those to operators.

use super::HsmStores;
use super::session::Session;
use crate::KeyProof;
use kms_crypto::symmetric::hsm::{
    Parts, {self},
};
use kms_crypto::{MaterialName, SecretBytes};
use kms_domain::model::key::{Key, KeyName, Material};
use kms_domain::model::key_store::KeyStore;
use kms_domain::vocabulary::{EncryptionContext, KeyId, KeyStoreException, KeyStoreId};
use kms_domain::{KmsError, State};
use kms_hsm::HsmError;
use kms_keyring::{Keyring, material_name};
use kms_platform::errors::OperationError;
use std::sync::Arc;

/// An authorized, usable HSM key, and the session through which this node uses it.
pub struct HsmKey {
    store: KeyStoreId,
    session: Arc<Session>,
    name: MaterialName,
    object: kms_hsm::HsmKey,
}

impl HsmKey {
    /// Decrypts in an HSM.
    pub async fn decrypt(
        &self,
        context: &EncryptionContext,
        ciphertext: &[u8],
    ) -> Result<SecretBytes, OperationError> {
        let Parts { iv, body_and_tag } = hsm::parse(&self.name, ciphertext)?;
        let aad = hsm::aad(&self.name, context);
        let plaintext = self.session.cluster.decrypt(&self.object, &aad, iv, body_and_tag);
        let plaintext = plaintext.await.map_err(|error| use_error(self.store, error))?;
        Ok(SecretBytes::copy_of(&plaintext))
    }

    /// Generates a data key in one of the key's HSMs.
    pub async fn generate_data_key(&self, length_bytes: usize) -> Result<SecretBytes, OperationError> {
        let random = self.session.cluster.random(length_bytes).await;
        let random = random.map_err(|error| use_error(self.store, error))?;
        Ok(SecretBytes::copy_of(&random))
    }
}

impl HsmStores {
    /// Creates the object of a new key in at least two HSMs. Returns its copy under the transfer key, which
    /// is empty if the vendor's software copies keys.
    pub async fn create_key(&self, store: &KeyStore, key: KeyName) -> Result<Vec<u8>, OperationError> {
        let too_few = |reason: String| {
            tracing::warn!(store = %store.id, %reason, "cannot create an HSM key");
            let text = format!(
                "A new key needs two HSMs, and custom key store {} has fewer in service. Existing keys need \
                 only one.",
                store.id
            );
            OperationError::from(KmsError::KeyStore(
                KeyStoreException::ClusterInvalidConfiguration,
                text,
            ))
        };
        let session = self.session(store).map_err(too_few)?;
        let name = object_name(store.id, key.key_id);
        match session
            .cluster
            .create_key_with_progress(&name, observe_step)
            .await
        {
            Ok(created) => Ok(created.wrapped),
            Err(HsmError::Busy) => Err(use_error(store.id, HsmError::Busy)),
            Err(HsmError::Unavailable(reason)) => {
                tracing::warn!(store = %store.id, %reason, "cannot create an HSM key at the moment");
                let text = format!(
                    "An HSM of custom key store {} is busy or has refused the key; try again. The node's log has the reason.",
                    store.id
                );
                Err(OperationError::Unavailable(text))
            }
            Err(error) => Err(too_few(error.to_string())),
        }
    }

    /// Prepares the material `row` of a key for use.
    pub fn key(&self, key: &impl KeyProof, row: &Material) -> Result<HsmKey, OperationError> {
        let store = key.state().key_store_of(key.row());
        let store = store.ok_or_else(|| KmsError::KeyUnavailable(key.arn().clone()))?;
        Ok(HsmKey {
            store: store.id,
            session: self
                .session(store)
                .map_err(|reason| unavailable(store.id, &reason))?,
            name: material_name(row),
            object: stored_key(&self.parts.keyring, key.state(), store.id, key.row(), row)?,
        })
    }

    /// Checks that the key has not reached its limit of encryptions.
    pub fn check_may_encrypt(&self, key: &impl KeyProof) -> Result<(), KmsError> {
        let recorded = key.state().encryption_count(&key.row().name);
        self.counts.check(key.row().name, recorded).map_err(|limit| {
            let text = format!(
                "{} has reached the limit of {limit} encryptions for an HSM key. It still decrypts. Create a \
                 new key, and point the aliases to it.",
                key.arn()
            );
            KmsError::KeyStore(KeyStoreException::OperationFailed, text)
        })
    }

    /// Encrypts in an HSM.
    pub async fn encrypt(
        &self,
        key: &HsmKey,
        context: &EncryptionContext,
        plaintext: &[u8],
    ) -> Result<Vec<u8>, OperationError> {
        let aad = hsm::aad(&key.name, context);
        let encrypted = key.session.cluster.encrypt(&key.object, &aad, plaintext).await;
        let encrypted = encrypted.map_err(|error| use_error(key.store, error))?;
        self.counts.add(KeyName {
            account: key.name.account,
            key_id: key.name.key_id,
        });
        let parts = Parts {
            iv: &encrypted.iv,
            body_and_tag: &encrypted.body,
        };
        Ok(hsm::assemble(&key.name, parts)?)
    }

    /// Generates random bytes in an HSM of a connected store.
    pub async fn random(&self, store: &KeyStore, length_bytes: usize) -> Result<SecretBytes, OperationError> {
        let random = match self.session(store) {
            Ok(session) => session.cluster.random(length_bytes).await,
            Err(reason) => Err(HsmError::Unavailable(reason)),
        };
        match random.map_err(|error| use_error(store.id, error)) {
            Ok(random) => Ok(SecretBytes::copy_of(&random)),
            // GenerateRandom uses no key, so it has no KeyUnavailableException.
            Err(OperationError::Kms(error)) => Err(OperationError::Unavailable(error.to_string())),
            Err(error) => Err(error),
        }
    }
}

/// The name of a key's object in the HSMs.
pub(super) fn object_name(store: KeyStoreId, key_id: KeyId) -> String {
    format!("{store}/{key_id}")
}

/// Returns the name of a key's object, and the copy from which an HSM that lacks it is filled.
pub(super) fn stored_key(
    keyring: &Keyring,
    state: &State,
    store: KeyStoreId,
    key: &Key,
    row: &Material,
) -> Result<kms_hsm::HsmKey, OperationError> {
    Ok(kms_hsm::HsmKey {
        name: object_name(store, row.key.key_id),
        wrapped: keyring.unwrap_opaque_material(state, key, row)?.expose().to_vec(),
    })
}

#[cfg(feature = "faults")]
use kms_platform::faults::abort_key_creation_at as observe_step;

#[cfg(not(feature = "faults"))]
fn observe_step(_: kms_hsm::CreateStep) {}

fn use_error(store: KeyStoreId, error: HsmError) -> OperationError {
    match error {
        HsmError::InvalidCiphertext => KmsError::InvalidCiphertext.into(),
        HsmError::Busy => OperationError::Throttled(format!(
            "Too many requests are waiting for the HSMs of custom key store {store}; try again."
        )),
        other => unavailable(store, &other.to_string()),
    }
}

fn unavailable(store: KeyStoreId, reason: &str) -> OperationError {
    tracing::debug!(%store, %reason, "no HSM can serve a request");
    let text = format!("No HSM of custom key store {store} can serve the request; try again.");
    KmsError::KeyStore(KeyStoreException::KeyUnavailable, text).into()
}
