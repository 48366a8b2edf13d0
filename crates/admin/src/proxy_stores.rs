//! The calls that manage proxy stores, their offered keys and their credentials.

use crate::call::AdminCall;
use crate::convert::time;
use crate::identities::parse_field;
use kms_authz::Authorized;
use kms_crypto::xks_proxy::generate_credential_secret;
use kms_domain::model::proxy_store::{
    AddProxyCredential, CreateProxyStore, DeleteProxyStore, OfferKey, OfferedKey, ProxyCredential,
    ProxyStore, RemoveProxyCredential, WithdrawKey,
};
use kms_domain::vocabulary::{AccessKeyId, KeyId, KeyReference};
use kms_domain::{Command, KmsError, State};
use kms_platform::errors::OperationError;
use kms_platform::identity::proxy_store_arn;
use kms_proto::admin::v1;
use kms_service::change::AuthorizedChange;
use kms_xks::proxy::uri_path;
use sha2::{Digest, Sha256};

/// Replaces `AKIA` in the ids of proxy credentials, so that they are not mistaken for IAM access keys.
const ACCESS_KEY_PREFIX: &str = "XKSP";

/// Half of the characters that follow the prefix.
const HALF_ID_CHARS: usize = 8;

impl AdminCall {
    pub(crate) async fn create_proxy_store(
        &self,
        request: v1::CreateProxyStoreRequest,
    ) -> Result<v1::CreateProxyStoreResponse, OperationError> {
        let command = CreateProxyStore {
            name: request.store.clone(),
            account: parse_field("account_id", &request.account_id)?,
            path_prefix: self.keyring.random_bytes(),
            aws_region: parse_field("aws_region", &request.aws_region)?,
        };
        let changed = self.command(&request, Command::CreateProxyStore(command)).await?;
        Ok(v1::CreateProxyStoreResponse {
            proxy_store: Some(describe(changed.state().existing_proxy_store(&request.store)?)),
            has_listener: self.config.xks.is_some(),
        })
    }

    pub(crate) async fn list_proxy_stores(
        &self,
        request: v1::ListProxyStoresRequest,
    ) -> Result<v1::ListProxyStoresResponse, OperationError> {
        let key: Option<KeyReference> = request
            .key
            .as_deref()
            .map(|key| parse_field("key", key))
            .transpose()?;
        let view = self.view().await?;
        let state = &view.state;
        let offers = |store: &ProxyStore, key: &KeyReference| {
            key_id_in(state, store, key).is_ok_and(|key_id| store.offer(key_id).is_some())
        };
        let stores = state
            .proxy_stores()
            .filter(|store| key.as_ref().is_none_or(|key| offers(store, key)));
        Ok(v1::ListProxyStoresResponse {
            proxy_stores: stores.map(|store| describe(store)).collect(),
        })
    }

    pub(crate) async fn describe_proxy_store(
        &self,
        request: v1::DescribeProxyStoreRequest,
    ) -> Result<v1::DescribeProxyStoreResponse, OperationError> {
        let view = self.view().await?;
        let store = view.state.existing_proxy_store(&request.store)?;
        Ok(v1::DescribeProxyStoreResponse {
            proxy_store: Some(describe(store)),
            keys: store
                .keys
                .iter()
                .map(|offer| describe_offer(&view.state, store, offer))
                .collect(),
            has_listener: self.config.xks.is_some(),
        })
    }

    pub(crate) async fn delete_proxy_store(
        &self,
        request: v1::DeleteProxyStoreRequest,
    ) -> Result<v1::DeleteProxyStoreResponse, OperationError> {
        let store = request.store.clone();
        self.command(&request, Command::DeleteProxyStore(DeleteProxyStore { store }))
            .await?;
        Ok(v1::DeleteProxyStoreResponse {})
    }

    pub(crate) async fn offer_key(
        &self,
        request: v1::OfferKeyRequest,
    ) -> Result<v1::OfferKeyResponse, OperationError> {
        let store = &request.store;
        let encrypt = request.encrypt;
        let decrypt = request.decrypt;
        let (key_id, offered_key_arn) = self.find_key(store, &request.key).await?;
        let offer = OfferedKey {
            key_id,
            encrypt,
            decrypt,
        };
        self.command(
            &request,
            Command::OfferKey(OfferKey {
                store: store.clone(),
                offer,
            }),
        )
        .await?;
        Ok(v1::OfferKeyResponse {
            external_key_id: key_id.to_string(),
            offered_key_arn,
        })
    }

    pub(crate) async fn withdraw_key(
        &self,
        request: v1::WithdrawKeyRequest,
    ) -> Result<v1::WithdrawKeyResponse, OperationError> {
        let store = request.store.clone();
        let (key_id, offered_key_arn) = self.find_key(&store, &request.key).await?;
        self.command(&request, Command::WithdrawKey(WithdrawKey { store, key_id }))
            .await?;
        Ok(v1::WithdrawKeyResponse { offered_key_arn })
    }

    /// Generates a credential. Only the responses to this request ever contain its secret.
    pub(crate) async fn add_proxy_credential(
        &self,
        request: v1::AddProxyCredentialRequest,
    ) -> Result<v1::AddProxyCredentialResponse, OperationError> {
        let nonce = half_of_an_id(self.keyring.random_bytes());
        let id = self.credential_id(&nonce);
        let secret = self.keyring.with_rng(generate_credential_secret)?;
        let decide = |allowed: &Authorized| {
            let store = allowed.state().existing_proxy_store(&request.store)?.name.clone();
            let credential = ProxyCredential {
                access_key_id: id.clone(),
                secret: self
                    .keyring
                    .wrap_proxy_secret(allowed.state(), (&store, &id), &secret)?,
                creation_date: self.clock.now(),
            };
            Ok(AuthorizedChange::new(
                allowed,
                Command::AddProxyCredential(AddProxyCredential { store, credential }),
            ))
        };
        let changed = self.change(&request, decide).await?;
        let store = changed.state().existing_proxy_store(&request.store)?;

        // A client repeats a request whose response was lost. An error would leave a credential whose secret nobody has.
        let added = store.credentials.iter().rfind(|stored| {
            if self.call.request_id.is_some() {
                self.has_added(stored)
            } else {
                stored.access_key_id == id
            }
        });
        let Some(added) = added else {
            return Err(KmsError::AlreadyExists(format!(
                "the credential that this request added to proxy store {} has been removed; add another with a new \
                 request id",
                store.name
            ))
            .into());
        };
        let credential = self
            .keyring
            .unwrap_proxy_credential(changed.state(), store, added)?;
        Ok(v1::AddProxyCredentialResponse {
            uri_path: uri_path(&store.path_prefix),
            access_key_id: added.access_key_id.clone(),
            secret_access_key: credential.secret().to_owned(),
        })
    }

    /// The stored reply does not name the credential. Its id therefore ends with a digest of the operator and the
    /// request id, by which a repeated request recognizes it. The random `nonce` keeps every id unique.
    fn credential_id(&self, nonce: &str) -> String {
        let request_id = self.call.request_id.as_ref().map_or("", |id| id.as_str());
        let digest = Sha256::digest(format!("{nonce}\n{}\n{request_id}", self.call.principal()));
        let tag = half_of_an_id(std::array::from_fn(|index| digest[index]));
        format!("{ACCESS_KEY_PREFIX}{nonce}{tag}")
    }

    /// Whether this request, or an earlier attempt of it, has added the credential.
    fn has_added(&self, credential: &ProxyCredential) -> bool {
        let id = &credential.access_key_id;
        id.strip_prefix(ACCESS_KEY_PREFIX)
            .and_then(|rest| rest.get(..HALF_ID_CHARS))
            .is_some_and(|nonce| self.credential_id(nonce) == *id)
    }

    pub(crate) async fn remove_proxy_credential(
        &self,
        request: v1::RemoveProxyCredentialRequest,
    ) -> Result<v1::RemoveProxyCredentialResponse, OperationError> {
        let command = RemoveProxyCredential {
            store: request.store.clone(),
            access_key_id: request.access_key_id.clone(),
        };
        self.command(&request, Command::RemoveProxyCredential(command))
            .await?;
        Ok(v1::RemoveProxyCredentialResponse {})
    }

    /// Returns the id and ARN of the key that `key` names in the account of `store`.
    async fn find_key(&self, store: &str, key: &str) -> Result<(KeyId, String), OperationError> {
        let key = parse_field("key", key)?;
        let view = self.view().await?;
        let store = view.state.existing_proxy_store(store)?;
        let key_id = key_id_in(&view.state, store, &key)?;
        let arn = view.state.key_arn(&store.key_name(key_id));
        Ok((key_id, arn.map(|arn| arn.to_string()).unwrap_or_default()))
    }
}

/// Encodes 40 of these bits in the alphabet of access key ids.
fn half_of_an_id(bytes: [u8; 10]) -> String {
    let id = AccessKeyId::from_random(bytes);
    id.as_str().chars().rev().take(HALF_ID_CHARS).collect()
}

/// Resolves a reference in the store's account. A plain id need not exist, because an offer can outlive its key.
pub(crate) fn key_id_in(state: &State, store: &ProxyStore, key: &KeyReference) -> Result<KeyId, KmsError> {
    if let KeyReference::KeyId(key_id) = key {
        return Ok(*key_id);
    }
    let found = state.resolve(store.account, key)?;
    if found.name().account != store.account {
        return Err(KmsError::Validation(format!(
            "proxy store {} offers only keys of account {}, and {} belongs to another account",
            store.name, store.account, found.arn
        )));
    }
    Ok(found.name().key_id)
}

fn describe(store: &ProxyStore) -> v1::ProxyStore {
    let credentials = store.credentials.iter().map(|credential| v1::ProxyCredential {
        access_key_id: credential.access_key_id.clone(),
        creation_date: Some(time(credential.creation_date)),
    });
    v1::ProxyStore {
        name: store.name.clone(),
        account_id: store.account.to_string(),
        aws_region: store.aws_region.to_string(),
        uri_path: uri_path(&store.path_prefix),
        principal: proxy_store_arn(store),
        creation_date: Some(time(store.creation_date)),
        key_count: u32::try_from(store.keys.len()).unwrap_or(u32::MAX),
        credentials: credentials.collect(),
    }
}

fn describe_offer(state: &State, store: &ProxyStore, offer: &OfferedKey) -> v1::OfferedKey {
    let key = state.key(&store.key_name(offer.key_id));
    v1::OfferedKey {
        external_key_id: offer.key_id.to_string(),
        encrypt: offer.encrypt,
        decrypt: offer.decrypt,
        key_state: key.map_or("Deleted", |key| key.state().as_str()).to_owned(),
    }
}
