//! Wraps and unwraps the secrets of proxy stores' credentials.

use crate::{Keyring, SecretContext, region_of};
use kms_crypto::{Fields, SecretBytes};
use kms_domain::model::key::WrappedMaterial;
use kms_domain::model::proxy_store::{ProxyCredential, ProxyStore};
use kms_domain::model::rows::Region;
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_xks::Credential;

const PURPOSE: &str = "proxy-credential";
const LABEL: &str = "concord.kms/proxy-credential-place/v1";

impl Keyring {
    /// Wraps the secret of a new credential of the store named `store`.
    pub fn wrap_proxy_secret(
        &self,
        state: &State,
        (store, access_key_id): (&str, &str),
        secret: &SecretBytes,
    ) -> Result<WrappedMaterial, OperationError> {
        self.wrap_secret(
            state,
            &context(region_of(state)?, store, access_key_id),
            secret.expose(),
        )
    }

    /// Unwraps one of the credentials of `store`.
    pub fn unwrap_proxy_credential(
        &self,
        state: &State,
        store: &ProxyStore,
        stored: &ProxyCredential,
    ) -> Result<Credential, OperationError> {
        let id = &stored.access_key_id;
        let secret = self.unwrap_secret(
            state,
            &context(region_of(state)?, &store.name, id),
            &stored.secret,
        )?;
        let secret = std::str::from_utf8(secret.expose()).unwrap_or_default();
        Credential::new(id, secret)
            .map_err(|_| KmsError::Internal(format!("credential {id} is damaged")).into())
    }
}

/// The context of each of the store's wrapped secrets, in order.
pub(crate) fn contexts(region: &Region, store: &ProxyStore) -> Vec<SecretContext> {
    let credentials = store.credentials.iter();
    credentials
        .map(|credential| context(region, &store.name, &credential.access_key_id))
        .collect()
}

fn context(region: &Region, store: &str, access_key_id: &str) -> SecretContext {
    let fields = Fields::new(LABEL)
        .text(&region.cluster)
        .region(&region.name)
        .text(store)
        .text(access_key_id);
    SecretContext {
        purpose: PURPOSE,
        fields,
    }
}
