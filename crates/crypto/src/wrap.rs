//! Keys that wrap keys: the root key wraps wrapping keys and a node's own keys, a wrapping key wraps key material.
//!
//! Wrapped bytes use the committing envelope of the ciphertexts, with their own kinds and labels (docs/reference/formats.md, "Keys
//! that wrap keys"). Both the derivation and the additional data bind the whole place where the bytes belong, so that wrapped bytes
//! moved to another row, key, account, region or purpose do not open.

mod backup;
mod root;
mod wrapping;

pub use backup::{BackupId, BackupKey};
pub use root::{RootKey, RootKeyId};
pub use wrapping::{MaterialPlace, WrappingKey};

use crate::envelope::{self, Binding};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes, SecretKey256};

const VERSION: u8 = 1;
const SUITE: u8 = 1;
const KIND_ROOT: u8 = 2;
const KIND_WRAPPING: u8 = 3;
const KIND_BACKUP: u8 = 4;

fn prefix(kind: u8, key_id: &[u8]) -> Vec<u8> {
    [&[VERSION, SUITE, kind], key_id].concat()
}

/// The id of the key that wrapped these bytes, `N` bytes long.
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
    envelope::encrypt(key, prefix, &Binding { bound, aad: bound }, plaintext, rng)
}

fn decrypt_bound(
    key: &SecretKey256,
    prefix: &[u8],
    bound: &Fields,
    wrapped: &[u8],
) -> Result<SecretBytes, CryptoError> {
    if !wrapped.starts_with(prefix) {
        return Err(CryptoError::Unwrap);
    }
    let bound = bound.as_bytes();
    envelope::decrypt(key, prefix.len(), &Binding { bound, aad: bound }, wrapped)
        .map_err(|_| CryptoError::Unwrap)
}

#[cfg(test)]
mod tests;
