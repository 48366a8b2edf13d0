//! RSAES-OAEP encryption (RFC 8017) with SHA-1 or SHA-256, MGF1 with the same digest, and an empty label.
//!
//! A ciphertext has the length of the modulus and does not identify its key. RSAES-PKCS1-v1_5 appears in the
//! AWS service model but is not supported, because it exposes a padding oracle (Bleichenbacher 1998).

use crate::SecretBytes;
use crate::error::CryptoError;
use crate::material::KeyMaterial;
use crate::rsa::{RsaMaterial, modulus_bits};
use aws_lc_rs::rsa::{OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OaepAlgorithm};
use kms_domain::vocabulary::{EncryptionAlgorithm, KeySpec};

/// The digest that RSA-OAEP uses for both the label and MGF1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OaepDigest {
    Sha1,
    Sha256,
}

impl OaepDigest {
    const fn of(algorithm: EncryptionAlgorithm) -> Option<Self> {
        match algorithm {
            EncryptionAlgorithm::RsaesOaepSha1 => Some(Self::Sha1),
            EncryptionAlgorithm::RsaesOaepSha256 => Some(Self::Sha256),
            EncryptionAlgorithm::SymmetricDefault => None,
        }
    }

    const fn bytes(self) -> usize {
        match self {
            Self::Sha1 => 20,
            Self::Sha256 => 32,
        }
    }

    pub(crate) const fn algorithm(self) -> &'static OaepAlgorithm {
        match self {
            Self::Sha1 => &OAEP_SHA1_MGF1SHA1,
            Self::Sha256 => &OAEP_SHA256_MGF1SHA256,
        }
    }
}

/// Returns the maximum plaintext length in bytes: k - 2h - 2 for a k-byte modulus and an h-byte digest.
/// Returns 0 for a non-RSA spec or algorithm.
pub const fn plaintext_bytes_max(spec: KeySpec, algorithm: EncryptionAlgorithm) -> usize {
    match (modulus_bits(spec), OaepDigest::of(algorithm)) {
        (Some(bits), Some(digest)) => bits / 8 - 2 * digest.bytes() - 2,
        _ => 0,
    }
}

/// Encrypts with the public key.
///
/// # Errors
/// [`CryptoError::OaepPlaintextLength`] if the plaintext exceeds [`plaintext_bytes_max`], or
/// [`CryptoError::WrongSpec`] for a non-RSA key or algorithm.
pub fn encrypt(
    material: &KeyMaterial,
    algorithm: EncryptionAlgorithm,
    plaintext: &[u8],
) -> Result<Vec<u8>, CryptoError> {
    let (material, digest) = rsa_with_digest(material, algorithm)?;
    let max_bytes = plaintext_bytes_max(material.spec(), algorithm);
    if plaintext.len() > max_bytes {
        return Err(CryptoError::OaepPlaintextLength { max_bytes });
    }
    material.public_key().encrypt(digest, plaintext)
}

/// Decrypts with the private key.
///
/// # Errors
/// [`CryptoError::InvalidCiphertext`] for any invalid ciphertext, or [`CryptoError::WrongSpec`] for a non-RSA
/// key or algorithm.
pub fn decrypt(
    material: &KeyMaterial,
    algorithm: EncryptionAlgorithm,
    ciphertext: &[u8],
) -> Result<SecretBytes, CryptoError> {
    let (material, digest) = rsa_with_digest(material, algorithm)?;
    material
        .decrypt(digest, ciphertext)
        .ok_or(CryptoError::InvalidCiphertext)
}

fn rsa_with_digest(
    material: &KeyMaterial,
    algorithm: EncryptionAlgorithm,
) -> Result<(&RsaMaterial, OaepDigest), CryptoError> {
    match (material, OaepDigest::of(algorithm)) {
        (KeyMaterial::Rsa(material), Some(digest)) => Ok((material, digest)),
        _ => Err(CryptoError::WrongSpec(material.spec())),
    }
}

#[cfg(test)]
mod tests;
