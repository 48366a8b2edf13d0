//! The root key. Each region has one, shared by all its nodes. A seal provider holds it, and it never enters
//! Raft.

use super::{KIND_ROOT, SecretContext, WrappingKey, decrypt_bound, encrypt_bound, parse_key_id, prefix};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use kms_domain::vocabulary::{RegionName, WrappingKeyId};
use std::fmt;

const LABEL: &str = "concord.kms/root-wrap/v1";
const DERIVE_LABEL: &str = "concord.kms/root-derive/v1";
const WRAPPING_KEY_PURPOSE: &str = "wrapping-key";
const WRAPPING_KEY_LABEL: &str = "concord.kms/wrapping-key/v1";

/// The id of a root key: 128 random bits. It is not secret, and prefixes every value that the key wraps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RootKeyId(pub [u8; 16]);

impl fmt::Display for RootKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", base16ct::HexDisplay(&self.0))
    }
}

impl fmt::Debug for RootKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The 256-bit key that wraps a region's wrapping keys, storage keys and private keys.
pub struct RootKey {
    id: RootKeyId,
    pub(crate) key: SecretKey256,
}

impl RootKey {
    /// Generates a root key.
    pub fn generate(rng: &mut dyn CryptoRng) -> Self {
        let mut id = [0; 16];
        rng.fill_bytes(&mut id);
        Self::from_parts(RootKeyId(id), SecretKey256::random(rng))
    }

    /// Creates a root key from the parts that a seal provider unsealed.
    pub const fn from_parts(id: RootKeyId, key: SecretKey256) -> Self {
        Self { id, key }
    }

    /// The key's id.
    pub const fn id(&self) -> RootKeyId {
        self.id
    }

    /// Wraps `bytes`, binding them to `purpose` (such as `backup-key`) and to `aad`, the encoded [`Fields`]
    /// of their context.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap(
        &self,
        purpose: &str,
        aad: &[u8],
        bytes: &[u8],
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        encrypt_bound(&self.key, &self.prefix(), &self.bound(purpose, aad), bytes, rng)
    }

    /// Unwraps the output of [`RootKey::wrap`], given the same `purpose` and `aad`.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] for every failure.
    pub fn unwrap(&self, purpose: &str, aad: &[u8], wrapped: &[u8]) -> Result<SecretBytes, CryptoError> {
        decrypt_bound(&self.key, &self.prefix(), &self.bound(purpose, aad), wrapped)
    }

    /// Wraps a wrapping key, binding it to its cluster, region and id.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap_wrapping_key(
        &self,
        cluster: &str,
        region: &RegionName,
        wrapping_key: &WrappingKey,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        let aad = wrapping_key_context(cluster, region, wrapping_key.id());
        let bytes = wrapping_key.key.expose();
        self.wrap(WRAPPING_KEY_PURPOSE, aad.as_bytes(), bytes, rng)
    }

    /// Unwraps the region's wrapping key with this id.
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`] if the root key, cluster, region or id differs, or the bytes were modified.
    pub fn unwrap_wrapping_key(
        &self,
        cluster: &str,
        region: &RegionName,
        id: WrappingKeyId,
        wrapped: &[u8],
    ) -> Result<WrappingKey, CryptoError> {
        let aad = wrapping_key_context(cluster, region, id);
        let bytes = self.unwrap(WRAPPING_KEY_PURPOSE, aad.as_bytes(), wrapped)?;
        let key = SecretKey256::copy_of(bytes.expose())
            .ok_or(CryptoError::StoredFormat("a wrapping key must be 32 bytes"))?;
        Ok(WrappingKey::from_parts(id, key))
    }

    /// Returns the context that the region's wrapping key with this id is bound to.
    pub fn wrapping_key_context(cluster: &str, region: &RegionName, id: WrappingKeyId) -> SecretContext {
        SecretContext {
            purpose: WRAPPING_KEY_PURPOSE,
            fields: wrapping_key_context(cluster, region, id),
        }
    }

    /// Derives a key for short-lived data, such as the MACs of pagination markers. All nodes of a region
    /// derive the same key for a given purpose.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn derive(&self, purpose: &str) -> Result<SecretKey256, CryptoError> {
        let context = Fields::new(DERIVE_LABEL).text(purpose).bytes(&self.id.0);
        crate::envelope::derive(&self.key, DERIVE_LABEL.as_bytes(), context.as_bytes())
    }

    /// Returns the unauthenticated id of the root key that wrapped these bytes.
    ///
    /// # Errors
    /// [`CryptoError::StoredFormat`] if they do not have a root key's prefix.
    pub fn id_of(wrapped: &[u8]) -> Result<RootKeyId, CryptoError> {
        parse_key_id(KIND_ROOT, wrapped).map(RootKeyId)
    }

    fn prefix(&self) -> Vec<u8> {
        prefix(KIND_ROOT, &self.id.0)
    }

    fn bound(&self, purpose: &str, aad: &[u8]) -> Fields {
        Fields::new(LABEL).text(purpose).bytes(aad).bytes(&self.id.0)
    }
}

fn wrapping_key_context(cluster: &str, region: &RegionName, id: WrappingKeyId) -> Fields {
    Fields::new(WRAPPING_KEY_LABEL)
        .text(cluster)
        .region(region)
        .number(id)
}
