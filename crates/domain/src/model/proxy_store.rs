//! Proxy stores, through which AWS KMS or another cluster uses keys of this region over the XKS proxy API.
//!
//! A proxy store is the serving end of someone else's external key store. It is regional: no peer receives a
//! copy. An account's own custom key stores are a different feature.

use crate::model::key::{KeyName, WrappedMaterial};
use crate::vocabulary::{AccountId, KeyId, RegionName, Timestamp};

/// Maximum number of proxy stores in a region.
pub const PROXY_STORES_MAX: usize = 100;
/// Maximum number of keys that one proxy store offers.
pub const OFFERED_KEYS_MAX: usize = 1_000;
/// Maximum number of credentials of one proxy store. Two allow a rotation without downtime.
pub const PROXY_CREDENTIALS_MAX: usize = 2;
/// Maximum length of a proxy store's name, in characters.
pub const PROXY_STORE_NAME_CHARS_MAX: usize = 64;

/// A set of keys of one account, and the credentials with which a calling KMS may use them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyStore {
    /// The name that operators use. It never changes.
    pub name: String,
    /// The account that owns the offered keys.
    pub account: AccountId,
    /// The random bytes that identify the store in a request's path.
    pub path_prefix: [u8; 16],
    /// The region of the calling KMS, for which requests must be signed.
    pub aws_region: RegionName,
    /// The creation time that operators see.
    pub creation_date: Timestamp,
    /// The offered keys, in ascending order of their ids.
    pub keys: Vec<OfferedKey>,
    /// The credentials, oldest first.
    pub credentials: Vec<ProxyCredential>,
}

/// A key that a proxy store offers. The offer outlives a key that recovery deletes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OfferedKey {
    /// The key's id, which is also its external key id.
    pub key_id: KeyId,
    /// Whether the store's clients may encrypt.
    pub encrypt: bool,
    /// Whether the store's clients may decrypt.
    pub decrypt: bool,
}

/// A SigV4 credential of a proxy store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyCredential {
    /// The access key id, which is not secret.
    pub access_key_id: String,
    /// The secret access key, wrapped under the region's wrapping key.
    pub secret: WrappedMaterial,
    /// The creation time that operators see.
    pub creation_date: Timestamp,
}

impl ProxyStore {
    /// The offer of a key, if there is one.
    pub fn offer(&self, key_id: KeyId) -> Option<&OfferedKey> {
        let position = self.keys.binary_search_by_key(&key_id, |offer| offer.key_id);
        self.keys.get(position.ok()?)
    }

    /// The name of the key with this id in the store's account.
    pub const fn key_name(&self, key_id: KeyId) -> KeyName {
        KeyName {
            account: self.account,
            key_id,
        }
    }

    /// The credential with this access key id.
    pub fn credential(&self, access_key_id: &str) -> Option<&ProxyCredential> {
        self.credentials
            .iter()
            .find(|credential| credential.access_key_id == access_key_id)
    }

    pub(crate) fn wrapped_parts(&self) -> Vec<&WrappedMaterial> {
        self.credentials
            .iter()
            .map(|credential| &credential.secret)
            .collect()
    }

    pub(crate) fn wrapped_parts_mut(&mut self) -> Vec<&mut WrappedMaterial> {
        self.credentials
            .iter_mut()
            .map(|credential| &mut credential.secret)
            .collect()
    }
}

/// Creates a proxy store without keys or credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateProxyStore {
    /// The store's name.
    pub name: String,
    /// The account whose keys the store may offer.
    pub account: AccountId,
    /// The random path prefix.
    pub path_prefix: [u8; 16],
    /// The region of the calling KMS.
    pub aws_region: RegionName,
}

/// Deletes a proxy store that offers no keys, together with its credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteProxyStore {
    /// The store's name.
    pub store: String,
}

/// Offers a key through a proxy store, or changes the operations for which it is offered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfferKey {
    /// The store's name.
    pub store: String,
    /// The key and its operations.
    pub offer: OfferedKey,
}

/// Ends the offer of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WithdrawKey {
    /// The store's name.
    pub store: String,
    /// The offered key.
    pub key_id: KeyId,
}

/// Adds a credential that the proposer generated to a proxy store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddProxyCredential {
    /// The store's name.
    pub store: String,
    /// The credential, with its secret wrapped under the region's current wrapping key.
    pub credential: ProxyCredential,
}

/// Removes a credential from a proxy store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveProxyCredential {
    /// The store's name.
    pub store: String,
    /// The credential's access key id.
    pub access_key_id: String,
}
