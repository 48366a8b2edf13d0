//! Wraps and unwraps the passwords and credentials of custom key stores.

use crate::{Keyring, SecretContext, region_of};
use kms_crypto::{Fields, SecretBytes};
use kms_domain::State;
use kms_domain::model::key::WrappedMaterial;
use kms_domain::model::key_store::KeyStore;
use kms_domain::model::rows::Region;
use kms_domain::vocabulary::{AccountId, KeyStoreId};
use kms_platform::errors::OperationError;

const PURPOSE: &str = "key-store-secret";
const LABEL: &str = "concord.kms/key-store-place/v1";

impl Keyring {
    /// Wraps the password or secret access key of a key store under the current wrapping key.
    ///
    /// # Errors
    /// If the region is not bootstrapped or the wrapping key cannot be unwrapped.
    pub fn wrap_key_store_secret(
        &self,
        state: &State,
        account: AccountId,
        id: KeyStoreId,
        secret: &[u8],
    ) -> Result<WrappedMaterial, OperationError> {
        self.wrap_secret(state, &context(region_of(state)?, account, id), secret)
    }

    /// Unwraps the password or secret access key of a key store.
    ///
    /// # Errors
    /// If the secret or its wrapping key is corrupt or was wrapped under another root key.
    pub fn unwrap_key_store_secret(
        &self,
        state: &State,
        store: &KeyStore,
    ) -> Result<SecretBytes, OperationError> {
        let context = context(region_of(state)?, store.account, store.id);
        self.unwrap_secret(state, &context, &store.secret)
    }
}

/// The context of each wrapped secret in a key store's row.
pub(crate) fn contexts(region: &Region, store: &KeyStore) -> Vec<SecretContext> {
    vec![context(region, store.account, store.id)]
}

fn context(region: &Region, account: AccountId, id: KeyStoreId) -> SecretContext {
    let fields = Fields::new(LABEL).text(&region.cluster).region(&region.name);
    SecretContext {
        purpose: PURPOSE,
        fields: fields.account(&account).text(id.as_str()),
    }
}
