//! Authenticated encryption of the records on a node's disk. It keeps metadata confidential at rest and
//! detects records that were modified or moved. See "On a node's disk" in docs/reference/formats.md.
//!
//! Each record has its own key, derived from the storage key and a random salt. A single GCM key with random
//! nonces would have to be replaced after 2^32 records (SP 800-38D section 8.3), which a log can reach. With
//! a 192-bit salt, the probability that two records share a key stays below 2^-64 even after 2^64 records.

use aes_gcm::aead::{AeadInOut, KeyInit};
use aes_gcm::{Aes256Gcm, Nonce, Tag};
use hmac::{Hmac, Mac};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::error::StorageError;
use crate::field::Fields;
use crate::random;

const VERSION: u8 = 1;
const SALT_BYTES: usize = 24;
const TAG_BYTES: usize = 16;
const RECORD_LABEL: &[u8] = b"concord.storage/v1/record";

/// The number of bytes that encryption adds to a record.
pub const ENCRYPTION_OVERHEAD_BYTES: usize = 1 + SALT_BYTES + TAG_BYTES;

/// Wraps and unwraps a node's storage key, so that this crate never sees the root key. The server implements
/// it with `kms-crypto`.
pub trait RootKey {
    /// Wraps `plaintext`, binding it to `purpose` and `aad`.
    ///
    /// # Errors
    /// If the root key is sealed or its provider fails.
    fn wrap(&self, purpose: &str, aad: &[u8], plaintext: &[u8]) -> Result<Vec<u8>, RootKeyError>;

    /// Unwraps the output of [`RootKey::wrap`].
    ///
    /// # Errors
    /// If the root key is sealed or its provider fails, or if `wrapped` was created with a different root
    /// key, purpose or `aad`.
    fn unwrap(&self, purpose: &str, aad: &[u8], wrapped: &[u8])
    -> Result<Zeroizing<Box<[u8]>>, RootKeyError>;
}

/// A failure to wrap or unwrap with the root key.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct RootKeyError(pub String);

/// Encrypts and decrypts the records of one data folder with its storage key.
pub struct StorageCipher {
    key: Zeroizing<[u8; 32]>,
    node_id: u64,
}

impl StorageCipher {
    pub(crate) fn new(key: Zeroizing<[u8; 32]>, node_id: u64) -> Self {
        Self { key, node_id }
    }

    /// Returns the storage key, so that it can be wrapped under another root key.
    pub(crate) fn key(&self) -> &[u8; 32] {
        &self.key
    }

    /// Returns the additional data for a log entry or row: (node id, kind, row key or index, term).
    pub(crate) fn row_aad(&self, kind: &str, key: &[u8], term: u64) -> Vec<u8> {
        Fields::new("concord.storage/v1")
            .number(self.node_id)
            .text(kind)
            .bytes(key)
            .number(term)
            .finish()
    }

    /// Encrypts `plaintext` with a newly derived key and binds it to `aad`.
    pub(crate) fn encrypt(&self, aad: &[u8], plaintext: &[u8]) -> Vec<u8> {
        let mut salt = [0u8; SALT_BYTES];
        random::fill(&mut salt);
        let mut ciphertext = Vec::with_capacity(plaintext.len() + ENCRYPTION_OVERHEAD_BYTES);
        ciphertext.push(VERSION);
        ciphertext.extend_from_slice(&salt);
        ciphertext.extend_from_slice(plaintext);
        let (_, body) = ciphertext.split_at_mut(1 + SALT_BYTES);
        let tag = self
            .record_cipher(&salt)
            .encrypt_inout_detached(&Nonce::default(), aad, body.into())
            .expect("AES-GCM takes records of up to 64 GiB and every record is limited below that");
        ciphertext.extend_from_slice(&tag);
        ciphertext
    }

    /// Decrypts a record. `what` names the record in the error.
    ///
    /// # Errors
    /// [`StorageError::Tampered`] if the record was modified, truncated, moved, or written by another store.
    pub(crate) fn decrypt(&self, aad: &[u8], ciphertext: &[u8], what: &str) -> Result<Vec<u8>, StorageError> {
        let refused = || StorageError::Tampered(what.to_owned());
        let (&version, rest) = ciphertext.split_first().ok_or_else(refused)?;
        if version != VERSION {
            return Err(refused());
        }
        let (salt, rest) = rest.split_first_chunk::<SALT_BYTES>().ok_or_else(refused)?;
        let (body, tag) = rest.split_last_chunk::<TAG_BYTES>().ok_or_else(refused)?;
        let mut plaintext = body.to_vec();
        self.record_cipher(salt)
            .decrypt_inout_detached(
                &Nonce::default(),
                aad,
                plaintext.as_mut_slice().into(),
                &Tag::from(*tag),
            )
            .map_err(|_| refused())?;
        Ok(plaintext)
    }

    fn record_cipher(&self, salt: &[u8; SALT_BYTES]) -> Aes256Gcm {
        let mut mac =
            <Hmac<Sha256> as KeyInit>::new_from_slice(&*self.key).expect("HMAC takes keys of any length");
        mac.update(&1u32.to_be_bytes());
        mac.update(RECORD_LABEL);
        mac.update(&[0]);
        mac.update(salt);
        mac.update(&256u32.to_be_bytes());
        let key = Zeroizing::new(<[u8; 32]>::from(mac.finalize().into_bytes()));
        Aes256Gcm::new((&*key).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cipher(byte: u8, node_id: u64) -> StorageCipher {
        StorageCipher::new(Zeroizing::new([byte; 32]), node_id)
    }

    #[test]
    fn record_round_trips_with_matching_aad() {
        let cipher = cipher(7, 1);
        let aad = cipher.row_aad("log", &5u64.to_be_bytes(), 3);
        for length in [0, 1, 100, 70_000] {
            let plaintext = vec![0x5a; length];
            let ciphertext = cipher.encrypt(&aad, &plaintext);
            assert_eq!(ciphertext.len(), length + ENCRYPTION_OVERHEAD_BYTES);
            assert_eq!(cipher.decrypt(&aad, &ciphertext, "record").unwrap(), plaintext);
        }
    }

    #[test]
    fn record_bit_flips_and_truncations_are_detected() {
        let cipher = cipher(7, 1);
        let aad = cipher.row_aad("log", b"k", 3);
        let ciphertext = cipher.encrypt(&aad, b"a record of some length");
        for bit in 0..ciphertext.len() * 8 {
            let mut edited = ciphertext.clone();
            edited[bit / 8] ^= 1 << (bit % 8);
            assert!(
                cipher.decrypt(&aad, &edited, "record").is_err(),
                "bit {bit} was not protected"
            );
        }
        for length in 0..ciphertext.len() {
            assert!(
                cipher.decrypt(&aad, &ciphertext[..length], "record").is_err(),
                "cut at {length}"
            );
        }
    }

    #[test]
    fn record_is_bound_to_its_position_node_and_store() {
        let here = cipher(7, 1);
        let aad = here.row_aad("log", &5u64.to_be_bytes(), 3);
        let ciphertext = here.encrypt(&aad, b"payload");
        let elsewhere = [
            here.row_aad("log", &6u64.to_be_bytes(), 3),
            here.row_aad("log", &5u64.to_be_bytes(), 4),
            here.row_aad("row", &5u64.to_be_bytes(), 3),
            cipher(7, 2).row_aad("log", &5u64.to_be_bytes(), 3),
        ];
        for aad in elsewhere {
            assert!(here.decrypt(&aad, &ciphertext, "record").is_err());
        }
        assert!(cipher(8, 1).decrypt(&aad, &ciphertext, "record").is_err());
    }

    #[test]
    fn equal_plaintexts_have_different_ciphertexts() {
        let cipher = cipher(7, 1);
        assert_ne!(cipher.encrypt(b"", b"same"), cipher.encrypt(b"", b"same"));
    }
}
