//! External key stores: the calls that a node sends to customers' XKS proxies.
//!
//! Each key store has its own connections and its own limit on concurrent calls, so a proxy that hangs
//! delays no key of another store.

mod failure;
mod monitor;
mod proxy;

use super::{KeyProof, KmsCall, Parts};
use failure::{Failure, Purpose};
use kms_authz::Caller;
use kms_crypto::MaterialName;
use kms_crypto::symmetric::external;
use kms_domain::model::key_store::{KeyStore, ProxyBackend};
use kms_domain::vocabulary::{EncryptionContext, KeyStoreId, RegionName};
use kms_domain::{KmsError, State};
use kms_platform::config::{Config, XksEndpoint};
use kms_platform::errors::OperationError;
use kms_xks::Credential;
use kms_xks::client::{
    Ciphertext, Endpoint, {self},
};
use kms_xks::messages::RequestMetadata;
use proxy::Proxy;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::Semaphore;

/// The most concurrent health checks for CreateCustomKeyStore and UpdateCustomKeyStore.
const SETTINGS_CHECKS_MAX: usize = 32;

/// This node's clients of all external key stores.
pub struct ExternalStores {
    parts: Parts,
    region: RegionName,
    endpoints: Vec<(XksEndpoint, Arc<Endpoint>)>,
    reload_interval: Duration,
    /// The key stores that are connected or connecting.
    proxies: Mutex<BTreeMap<KeyStoreId, Arc<Proxy>>>,
    settings_checks: Semaphore,
}

impl ExternalStores {
    /// Reads the TLS files of the permitted endpoints. It contacts none of them.
    ///
    /// # Errors
    /// A message that names the entry and the file that cannot be used.
    pub fn new(config: &Config, parts: Parts) -> Result<Self, String> {
        let endpoints = config.xks_endpoints.iter().map(|entry| {
            let endpoint = Endpoint::new(entry.host(), &entry.address(), entry.load_tls()?);
            let endpoint = endpoint.map_err(|error| format!("xks_endpoints: {}: {error}", entry.uri))?;
            Ok((entry.clone(), Arc::new(endpoint)))
        });
        Ok(Self {
            parts,
            region: config.region.clone(),
            endpoints: endpoints.collect::<Result<_, String>>()?,
            reload_interval: Duration::from_secs(config.limits.certificate_reload_s),
            proxies: Mutex::default(),
            settings_checks: Semaphore::new(SETTINGS_CHECKS_MAX),
        })
    }

    /// Tests the settings of a new or updated key store with GetHealthStatus.
    pub async fn check_proxy(
        &self,
        call: &impl KmsCall,
        uri_endpoint: &str,
        uri_path: &str,
        credential: &Credential,
    ) -> Result<(), OperationError> {
        let refuse = |failure: Failure| failure.error(Purpose::Settings);
        let _permit = self
            .settings_checks
            .try_acquire()
            .map_err(|_| refuse(client::CallError::Busy.into()))?;
        let proxy = Proxy::new(None, Arc::clone(self.endpoint(uri_endpoint).map_err(refuse)?));
        let metadata = call_metadata(call);
        let checked = Box::pin(proxy.health(&self.caller(uri_path, credential, &metadata))).await;
        checked.map(drop).map_err(refuse)
    }

    /// Checks with GetKeyMetadata that an external key can back a new KMS key.
    pub async fn check_key(
        &self,
        call: &impl KmsCall,
        state: &State,
        store: &KeyStore,
        xks_key_id: &str,
    ) -> Result<(), OperationError> {
        let refuse = |failure: Failure| failure.error(Purpose::CreateKey);
        let proxy = self.proxy(store).map_err(refuse)?;
        let credential = self.credential(state, store)?;
        let metadata = principal_metadata(call, state);
        let caller = self.caller(&backend(store)?.uri_path, &credential, &metadata);
        Box::pin(proxy.check_key(&caller, xks_key_id))
            .await
            .map_err(refuse)
    }

    /// Adds the outer layer to an ordinary ciphertext of an external key.
    pub async fn encrypt(
        &self,
        call: &impl KmsCall,
        key: &impl KeyProof,
        name: &MaterialName,
        context: &EncryptionContext,
        inner: &[u8],
    ) -> Result<Vec<u8>, OperationError> {
        let refuse = |failure: Failure| failure.error(Purpose::Cryptography);
        let (store, xks_key_id) = external_key(key)?;
        let proxy = self.proxy(store).map_err(refuse)?;
        let credential = self.credential(key.state(), store)?;

        let metadata = key_metadata(call, key);
        let caller = self.caller(&backend(store)?.uri_path, &credential, &metadata);

        let inner_digest = &external::inner_digest(inner);
        let aad = external::aad(name, context, inner_digest);
        let outer = Box::pin(proxy.encrypt(&caller, xks_key_id, &aad, inner))
            .await
            .map_err(refuse)?;

        let parts = external::Parts {
            inner_digest,
            iv: &outer.iv,
            metadata: &outer.metadata,
            body: &outer.body,
            tag: &outer.tag,
        };
        Ok(external::assemble(name, parts)?)
    }

    /// Removes the outer layer of an external key's ciphertext. Only decrypting the result authenticates it.
    pub async fn decrypt(
        &self,
        call: &impl KmsCall,
        key: &impl KeyProof,
        name: &MaterialName,
        context: &EncryptionContext,
        ciphertext: &[u8],
    ) -> Result<Vec<u8>, OperationError> {
        let refuse = |failure: Failure| failure.error(Purpose::Cryptography);
        let external::Parts {
            inner_digest,
            iv,
            metadata,
            body,
            tag,
        } = external::parse(name, ciphertext)?;
        let outer = Ciphertext {
            iv: iv.into(),
            metadata: metadata.into(),
            body: body.into(),
            tag: tag.into(),
        };

        let (store, xks_key_id) = external_key(key)?;
        let proxy = self.proxy(store).map_err(refuse)?;
        let credential = self.credential(key.state(), store)?;

        let metadata = key_metadata(call, key);
        let caller = self.caller(&backend(store)?.uri_path, &credential, &metadata);
        let aad = external::aad(name, context, inner_digest);
        Box::pin(proxy.decrypt(&caller, xks_key_id, &aad, outer, inner_digest))
            .await
            .map_err(refuse)
    }

    /// Logs that the result of [`Self::decrypt`] does not decrypt, and returns the error for the caller.
    pub fn invalid_inner_ciphertext(&self, key: &impl KeyProof) -> OperationError {
        let failure = Failure::InvalidInnerCiphertext;
        if let Some(proxy) = key
            .state()
            .key_store_of(key.row())
            .and_then(|store| self.proxy(store).ok())
        {
            proxy.log_failure(&failure, None);
        }
        failure.error(Purpose::Cryptography)
    }

    /// Unwraps the credential of a key store.
    pub fn credential(&self, state: &State, store: &KeyStore) -> Result<Credential, OperationError> {
        let secret = self.parts.keyring.unwrap_key_store_secret(state, store)?;
        let secret = std::str::from_utf8(secret.expose()).unwrap_or_default();
        Credential::new(&backend(store)?.access_key_id, secret).map_err(|error| {
            KmsError::Internal(format!("the credential of {} is invalid: {error}", store.id)).into()
        })
    }

    fn endpoint(&self, uri: &str) -> Result<&Arc<Endpoint>, Failure> {
        let found = self.endpoints.iter().find(|(entry, _)| entry.matches(uri));
        found
            .map(|(_, endpoint)| endpoint)
            .ok_or_else(|| Failure::NotPermitted(uri.to_owned()))
    }

    /// Returns the client of a key store, and creates it if the store is new or has another endpoint.
    fn proxy(&self, store: &KeyStore) -> Result<Arc<Proxy>, Failure> {
        let endpoint = self.endpoint(store.proxy().map_or("", |backend| &backend.uri_endpoint))?;
        let mut proxies = self.proxies();
        if let Some(proxy) = proxies
            .get(&store.id)
            .filter(|proxy| Arc::ptr_eq(proxy.endpoint(), endpoint))
        {
            return Ok(Arc::clone(proxy));
        }
        let proxy = Arc::new(Proxy::new(Some(store.id), Arc::clone(endpoint)));
        proxies.insert(store.id, Arc::clone(&proxy));
        Ok(proxy)
    }

    fn proxies(&self) -> MutexGuard<'_, BTreeMap<KeyStoreId, Arc<Proxy>>> {
        self.proxies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn caller<'a>(
        &'a self,
        path: &'a str,
        credential: &'a Credential,
        metadata: &'a RequestMetadata,
    ) -> client::Caller<'a> {
        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(self.parts.clock.now().0);
        client::Caller {
            path,
            credential,
            region: self.region.as_str(),
            time,
            metadata,
        }
    }
}

fn backend(store: &KeyStore) -> Result<&ProxyBackend, KmsError> {
    store
        .proxy()
        .ok_or_else(|| KmsError::Internal(format!("{} is not an external key store", store.id)))
}

/// Returns the key store of an external key, and its id there.
fn external_key(key: &impl KeyProof) -> Result<(&KeyStore, &str), KmsError> {
    let xks_key_id = key
        .row()
        .store
        .as_ref()
        .and_then(|binding| binding.xks_key_id.as_deref());
    let store = key.state().key_store_of(key.row()).map(|store| &**store);
    store
        .zip(xks_key_id)
        .ok_or_else(|| KmsError::Internal(format!("{} is not an external key", key.arn())))
}

/// The metadata of GetHealthStatus. The request id is the one in the call's audit record, if that has one.
fn call_metadata(call: &impl KmsCall) -> RequestMetadata {
    let id = call.audited_id();
    RequestMetadata {
        kms_operation: call.operation().as_str().to_owned(),
        kms_request_id: id.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned),
        ..RequestMetadata::default()
    }
}

/// The metadata of GetKeyMetadata. As in `aws:PrincipalArn`, a session appears as its role.
fn principal_metadata(call: &impl KmsCall, state: &State) -> RequestMetadata {
    let owner = match &call.context().caller {
        Caller::Session(session) => state.iam_resource(&session.of),
        _ => None,
    };
    let arn = owner.map_or_else(|| call.context().caller.principal().to_string(), |row| row.arn());
    RequestMetadata {
        aws_principal_arn: Some(arn),
        ..call_metadata(call)
    }
}

/// The metadata of Encrypt and Decrypt.
fn key_metadata(call: &impl KmsCall, key: &impl KeyProof) -> RequestMetadata {
    let via = match &call.context().caller {
        Caller::Session(session) => session.via.as_ref(),
        _ => None,
    };
    RequestMetadata {
        kms_key_arn: Some(key.arn().to_string()),
        kms_via_service: via.map(|via| format!("{}.{}.amazonaws.com", via.service, call.context().region)),
        ..principal_metadata(call, key.state())
    }
}
