//! The MAC keys that a region keeps for its whole existence.
//!
//! They are derived from the first root key and the first wrapping key. Before either is replaced, they are
//! stored in a row, because grant tokens never expire and every backup must be able to verify the copies of
//! blocks that the peers hold. None of them encrypts anything, or reveals the key that it was derived from.

use super::{RootKey, SecretContext, WrappingKey};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::region::BlockCopyKey;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use kms_domain::model::rows::Region;

const PURPOSE: &str = "mac-keys";
const CONTEXT_LABEL: &str = "concord.kms/mac-keys-place/v1";
const MARKER_PURPOSE: &str = "pagination-marker";
const IMPORT_TOKEN_PURPOSE: &str = "import-token";
const KEY_BYTES: usize = 32;

/// The keys that authenticate pagination markers and grant tokens, import tokens, and copies of blocks.
pub struct MacKeys {
    markers: SecretKey256,
    import_tokens: SecretKey256,
    block_copies: SecretKey256,
}

impl MacKeys {
    /// Derives the keys of a region that has never rotated its root key or its wrapping key.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn derive(root: &RootKey, wrapping_key: &WrappingKey, cluster: &str) -> Result<Self, CryptoError> {
        Ok(Self {
            markers: root.marker_key()?,
            import_tokens: root.derive(IMPORT_TOKEN_PURPOSE)?,
            block_copies: BlockCopyKey::derive_bytes(wrapping_key, cluster)?,
        })
    }

    /// Returns the context that the wrapped keys are bound to.
    pub fn context(region: &Region) -> SecretContext {
        SecretContext {
            purpose: PURPOSE,
            fields: Fields::new(CONTEXT_LABEL)
                .text(&region.cluster)
                .region(&region.name),
        }
    }

    /// Wraps the keys for the region's row.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn wrap(
        &self,
        key: &WrappingKey,
        region: &Region,
        rng: &mut dyn CryptoRng,
    ) -> Result<Vec<u8>, CryptoError> {
        let mut bytes = SecretBytes::new(vec![0; 3 * KEY_BYTES].into_boxed_slice());
        let keys = [&self.markers, &self.import_tokens, &self.block_copies];
        for (part, key) in bytes
            .expose_mut()
            .as_chunks_mut::<KEY_BYTES>()
            .0
            .iter_mut()
            .zip(keys)
        {
            part.copy_from_slice(key.expose());
        }
        let context = Self::context(region);
        key.wrap(context.purpose, context.fields.as_bytes(), bytes.expose(), rng)
    }

    /// Unwraps the output of [`MacKeys::wrap`].
    ///
    /// # Errors
    /// [`CryptoError::Unwrap`], or [`CryptoError::StoredFormat`] if the plaintext is not three keys.
    pub fn unwrap(key: &WrappingKey, region: &Region, wrapped: &[u8]) -> Result<Self, CryptoError> {
        let context = Self::context(region);
        let bytes = key.unwrap(context.purpose, context.fields.as_bytes(), wrapped)?;
        let mut parts = bytes.expose().chunks(KEY_BYTES);
        let mut next = || {
            let key = parts.next().and_then(SecretKey256::copy_of);
            key.ok_or(CryptoError::StoredFormat("the MAC keys are too short"))
        };
        Ok(Self {
            markers: next()?,
            import_tokens: next()?,
            block_copies: next()?,
        })
    }

    /// Compares all keys in constant time.
    pub fn ct_eq(&self, other: &Self) -> bool {
        self.markers.ct_eq(&other.markers)
            & self.import_tokens.ct_eq(&other.import_tokens)
            & self.block_copies.ct_eq(&other.block_copies)
    }

    /// The key of pagination markers and grant tokens.
    pub fn markers(&self) -> &[u8; 32] {
        self.markers.expose()
    }

    /// The key of import tokens.
    pub fn import_tokens(&self) -> &[u8; 32] {
        self.import_tokens.expose()
    }

    /// The key of the copies of blocks.
    pub fn block_copies(&self) -> BlockCopyKey {
        BlockCopyKey::from_bytes(&self.block_copies)
    }
}

impl RootKey {
    /// Derives the key of the markers that last only as long as this root key.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn marker_key(&self) -> Result<SecretKey256, CryptoError> {
        self.derive(MARKER_PURPOSE)
    }
}
