//! The key hierarchy. The root key wraps a region's wrapping keys and each node's storage key. A wrapping key
//! wraps key material.
//!
//! Wrapping uses the same committing envelope as symmetric ciphertexts, with separate kinds and labels (see
//! "Keys that wrap keys" in docs/reference/formats.md). Each wrapped value is bound to a *context* that
//! identifies where it is stored, through both the key derivation and the additional data. A value that is
//! moved to another row, key, account, region or purpose therefore fails to unwrap.

mod backup;
mod mac_keys;
mod root;
mod wrapping;

pub use backup::{BackupId, BackupKey};
pub use mac_keys::MacKeys;
pub use root::{RootKey, RootKeyId};
pub use wrapping::{MaterialContext, WrappingKey};

use crate::envelope::EnvelopeKey;
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes, SecretKey256};

const VERSION: u8 = 1;
const SUITE: u8 = 1;
const KIND_ROOT: u8 = 2;
const KIND_WRAPPING: u8 = 3;
const KIND_BACKUP: u8 = 4;

/// The purpose and the location that a wrapped secret other than key material is bound to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretContext {
    /// The kind of secret.
    pub purpose: &'static str,
    /// Identifies the row that stores it.
    pub fields: Fields,
}

fn prefix(kind: u8, key_id: &[u8]) -> Vec<u8> {
    [&[VERSION, SUITE, kind], key_id].concat()
}

/// Reads the `N`-byte id of the wrapping key from the prefix of `wrapped`.
fn parse_key_id<const N: usize>(kind: u8, wrapped: &[u8]) -> Result<[u8; N], CryptoError> {
    wrapped
        .strip_prefix(&[VERSION, SUITE, kind])
        .and_then(|rest| rest.first_chunk::<N>())
        .copied()
        .ok_or(CryptoError::StoredFormat(
            "the wrapped data has an unknown version or kind",
        ))
}

fn encrypt_bound(
    key: &SecretKey256,
    prefix: &[u8],
    bound: &Fields,
    plaintext: &[u8],
    rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    let bound = bound.as_bytes();
    EnvelopeKey::new(key, prefix.to_vec(), bound, bound.to_vec()).encrypt(plaintext, rng)
}

fn decrypt_bound(
    key: &SecretKey256,
    prefix: &[u8],
    bound: &Fields,
    wrapped: &[u8],
) -> Result<SecretBytes, CryptoError> {
    let bound = bound.as_bytes();
    EnvelopeKey::new(key, prefix.to_vec(), bound, bound.to_vec())
        .decrypt(wrapped)
        .map_err(|_| CryptoError::Unwrap)
}

#[cfg(test)]
mod tests;
