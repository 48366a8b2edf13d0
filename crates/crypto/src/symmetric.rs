//! Encryption with SYMMETRIC_DEFAULT keys. See "Ciphertexts of symmetric keys" in docs/reference/formats.md.
//!
//! The key derivation binds the header, partition, account and encryption context. It excludes the region,
//! the ARN and the wrapping key, because every region that holds the material must be able to decrypt.

pub mod external;
pub mod hsm;

pub use crate::envelope::SALT_BYTES;

use crate::envelope::{EnvelopeKey, OVERHEAD_BYTES};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::material::{MaterialName, SymmetricMaterial};
use crate::{CryptoRng, SecretBytes};
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{AccountId, EncryptionContext, KeyId, MaterialId, arn};

/// The maximum plaintext length, as in AWS KMS.
pub const PLAINTEXT_BYTES_MAX: usize = 4_096;

/// The maximum accepted ciphertext length, as in AWS KMS.
pub const CIPHERTEXT_BYTES_MAX: usize = 6_144;

/// The number of bytes that encryption adds to a plaintext.
pub const CIPHERTEXT_OVERHEAD_BYTES: usize = PREFIX_BYTES + OVERHEAD_BYTES;

const VERSION: u8 = 1;
const KIND_UUID: u8 = 0;
const KIND_MULTI_REGION: u8 = 1;
const PREFIX_BYTES: usize = 3 + 16 + 32;

/// The format of what follows the header. Each key uses one suite, which depends on its origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Suite {
    /// An envelope under material that this service holds.
    Ordinary = 1,
    /// AES-GCM in an HSM. See [`hsm`].
    Hsm = 2,
    /// An ordinary ciphertext that an external key store has encrypted again.
    External = 3,
}

/// The unencrypted header of a ciphertext of any suite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CiphertextHeader {
    /// The key that the header names.
    pub key_id: KeyId,
    /// The id of the material within the key.
    pub material_id: MaterialId,
}

impl CiphertextHeader {
    /// Parses the header. It is not authenticated yet, so use it only to look up the key.
    ///
    /// # Errors
    /// [`CryptoError::InvalidCiphertext`] if the version, suite, key kind or length is invalid.
    pub fn parse(ciphertext: &[u8]) -> Result<Self, CryptoError> {
        const ORDINARY: u8 = Suite::Ordinary as u8;
        const HSM: u8 = Suite::Hsm as u8;
        const EXTERNAL: u8 = Suite::External as u8;

        let ([version, suite, kind], rest) = ciphertext
            .split_first_chunk::<3>()
            .ok_or(CryptoError::InvalidCiphertext)?;
        // Keys in custom key stores are never multi-Region keys.
        let (kind, overhead_bytes) = match (*version, *suite, *kind) {
            (VERSION, ORDINARY, KIND_UUID) => (KeyIdKind::Uuid, CIPHERTEXT_OVERHEAD_BYTES),
            (VERSION, ORDINARY, KIND_MULTI_REGION) => (KeyIdKind::MultiRegion, CIPHERTEXT_OVERHEAD_BYTES),
            (VERSION, HSM | EXTERNAL, KIND_UUID) => (KeyIdKind::Uuid, PREFIX_BYTES),
            _ => return Err(CryptoError::InvalidCiphertext),
        };
        if !(overhead_bytes + 1..=CIPHERTEXT_BYTES_MAX).contains(&ciphertext.len()) {
            return Err(CryptoError::InvalidCiphertext);
        }
        let (&bytes, rest) = rest
            .split_first_chunk::<16>()
            .ok_or(CryptoError::InvalidCiphertext)?;
        let (&material, _) = rest
            .split_first_chunk::<32>()
            .ok_or(CryptoError::InvalidCiphertext)?;
        Ok(Self {
            key_id: KeyId { kind, bytes },
            material_id: MaterialId(material),
        })
    }
}

/// Returns the header of the ciphertexts of `name`.
pub(crate) fn prefix(suite: Suite, name: &MaterialName) -> Vec<u8> {
    let kind = match name.key_id.kind {
        KeyIdKind::Uuid => KIND_UUID,
        KeyIdKind::MultiRegion => KIND_MULTI_REGION,
    };
    [
        &[VERSION, suite as u8, kind],
        name.key_id.bytes.as_slice(),
        &name.material_id.0,
    ]
    .concat()
}

/// Returns what follows the header of `ciphertext`, after checking that it names this suite and material.
pub(crate) fn strip_prefix<'c>(
    suite: Suite,
    name: &MaterialName,
    ciphertext: &'c [u8],
) -> Result<&'c [u8], CryptoError> {
    let header = CiphertextHeader::parse(ciphertext)?;
    let is_named = (header.key_id, header.material_id) == (name.key_id, name.material_id);
    match ciphertext.split_at_checked(PREFIX_BYTES) {
        Some((&[_, found, ..], rest)) if is_named && found == suite as u8 => Ok(rest),
        _ => Err(CryptoError::InvalidCiphertext),
    }
}

/// One material with one encryption context. It saves the setup of [`encrypt`] and [`decrypt`] when many
/// messages share both. It is as secret as the material, and AWS-LC zeroizes it on drop.
pub struct Cipher(EnvelopeKey);

impl Cipher {
    /// Prepares `material`, which `name` identifies, for messages with this encryption context.
    pub fn new(material: &SymmetricMaterial, name: &MaterialName, context: &EncryptionContext) -> Self {
        let header = prefix(Suite::Ordinary, name);
        let context = context.canonical_bytes();
        let bound = bound_bytes(&name.account, &context);
        Self(EnvelopeKey::new(&material.0, header, bound.as_bytes(), context))
    }

    /// Encrypts 1 to [`PLAINTEXT_BYTES_MAX`] bytes. The ciphertext is [`CIPHERTEXT_OVERHEAD_BYTES`] longer.
    ///
    /// # Errors
    /// [`CryptoError::PlaintextLength`] if the plaintext is empty or too long.
    pub fn encrypt(&self, plaintext: &[u8], rng: &mut dyn CryptoRng) -> Result<Vec<u8>, CryptoError> {
        if !(1..=PLAINTEXT_BYTES_MAX).contains(&plaintext.len()) {
            return Err(CryptoError::PlaintextLength);
        }
        self.0.encrypt(plaintext, rng)
    }

    /// Decrypts a ciphertext of the same material, name and encryption context.
    ///
    /// # Errors
    /// [`CryptoError::InvalidCiphertext`] for every failure.
    pub fn decrypt(&self, ciphertext: &[u8]) -> Result<SecretBytes, CryptoError> {
        CiphertextHeader::parse(ciphertext)?;
        self.0
            .decrypt(ciphertext)
            .map_err(|_| CryptoError::InvalidCiphertext)
    }
}

/// Encrypts a single message. See [`Cipher::encrypt`].
///
/// # Errors
/// [`CryptoError::PlaintextLength`] if the plaintext is empty or too long.
pub fn encrypt(
    material: &SymmetricMaterial,
    name: &MaterialName,
    context: &EncryptionContext,
    plaintext: &[u8],
    rng: &mut dyn CryptoRng,
) -> Result<Vec<u8>, CryptoError> {
    Cipher::new(material, name, context).encrypt(plaintext, rng)
}

/// Decrypts a single message. See [`Cipher::decrypt`].
///
/// # Errors
/// [`CryptoError::InvalidCiphertext`] for every failure.
pub fn decrypt(
    material: &SymmetricMaterial,
    name: &MaterialName,
    context: &EncryptionContext,
    ciphertext: &[u8],
) -> Result<SecretBytes, CryptoError> {
    Cipher::new(material, name, context).decrypt(ciphertext)
}

/// Returns `field(partition) || field(account) || field(encryption context)`.
fn bound_bytes(account: &AccountId, canonical_context: &[u8]) -> Fields {
    Fields::unlabelled()
        .text(arn::PARTITION)
        .account(account)
        .bytes(canonical_context)
}

/// Splits off a field that follows its one-byte length.
fn split_counted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&length, rest) = bytes.split_first()?;
    rest.split_at_checked(usize::from(length))
}

#[cfg(test)]
mod tests;
