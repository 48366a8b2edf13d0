//! The RSA key pairs that protect key material during import.
//!
//! ```text
//! RSAES_OAEP_SHA_*       = RSA-OAEP(material)                                          RFC 8017
//! RSA_AES_KEY_WRAP_SHA_* = RSA-OAEP(32-byte AES key) || AES-KWP(AES key, material)     RFC 5649
//! ```
//!
//! Any holder of an import token can submit arbitrary ciphertexts, so all failures take the same path and
//! return the same error.

use crate::error::CryptoError;
use crate::rsa::RsaMaterial;
use crate::rsa_oaep::OaepDigest;
use crate::{SecretBytes, SecretKey256};
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrapPadded};
use kms_domain::vocabulary::{KeySpec, WrappingAlgorithm, WrappingKeySpec};

/// The wrapping key pair for one import.
pub struct ImportKeyPair(RsaMaterial);

impl ImportKeyPair {
    /// Generates a key pair. This takes between 50 ms and several seconds of CPU time.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn generate(spec: WrappingKeySpec) -> Result<Self, CryptoError> {
        RsaMaterial::generate(key_spec(spec)).map(Self)
    }

    /// Parses the output of [`ImportKeyPair::bytes`].
    ///
    /// # Errors
    /// [`CryptoError::StoredFormat`] if it is not a key of this spec.
    pub fn from_bytes(spec: WrappingKeySpec, bytes: &SecretBytes) -> Result<Self, CryptoError> {
        RsaMaterial::from_stored(key_spec(spec), bytes.expose()).map(Self)
    }

    /// Returns the private key as PKCS#8 DER. It is secret and must be wrapped before it is stored.
    pub fn bytes(&self) -> &[u8] {
        self.0.bytes()
    }

    /// Returns the public key as a DER-encoded SubjectPublicKeyInfo (RFC 5280).
    pub fn public_key_der(&self) -> &[u8] {
        self.0.public_key_der()
    }

    /// Unwraps imported key material without validating it.
    ///
    /// # Errors
    /// [`CryptoError::ImportUnwrap`] for every failure.
    pub fn unwrap(&self, algorithm: WrappingAlgorithm, encrypted: &[u8]) -> Result<SecretBytes, CryptoError> {
        let unwrapped = match algorithm {
            WrappingAlgorithm::RsaesOaepSha1 => self.0.decrypt(OaepDigest::Sha1, encrypted),
            WrappingAlgorithm::RsaesOaepSha256 => self.0.decrypt(OaepDigest::Sha256, encrypted),
            WrappingAlgorithm::RsaAesKeyWrapSha1 => self.unwrap_twice(OaepDigest::Sha1, encrypted),
            WrappingAlgorithm::RsaAesKeyWrapSha256 => self.unwrap_twice(OaepDigest::Sha256, encrypted),
        };
        unwrapped.ok_or(CryptoError::ImportUnwrap)
    }

    /// Unwraps the AES key and then the material. The second step runs even if the first fails, so that
    /// timing does not reveal which one failed.
    fn unwrap_twice(&self, digest: OaepDigest, encrypted: &[u8]) -> Option<SecretBytes> {
        let modulus_bytes = encrypted.len().min(self.0.public_key().modulus_bytes());
        let (wrapped_key, wrapped) = encrypted.split_at(modulus_bytes);
        let key = self
            .0
            .decrypt(digest, wrapped_key)
            .and_then(|key| SecretKey256::copy_of(key.expose()));
        let unwrapped = unwrap_key_with_padding(key.as_ref().unwrap_or(&SecretKey256::zeros()), wrapped);
        key.and(unwrapped)
    }
}

/// Unwraps with AES-256-KWP (RFC 5649, SP 800-38F). Returns `None` for every failure.
pub(crate) fn unwrap_key_with_padding(key: &SecretKey256, wrapped: &[u8]) -> Option<SecretBytes> {
    let kek = AesKek::new(&AES_256, key.expose()).ok()?;
    let mut buffer = SecretBytes::new(vec![0; wrapped.len()].into_boxed_slice());
    let unwrapped = kek.unwrap_with_padding(wrapped, buffer.expose_mut()).ok()?;
    Some(SecretBytes::copy_of(unwrapped))
}

const fn key_spec(spec: WrappingKeySpec) -> KeySpec {
    match spec {
        WrappingKeySpec::Rsa2048 => KeySpec::Rsa2048,
        WrappingKeySpec::Rsa3072 => KeySpec::Rsa3072,
        WrappingKeySpec::Rsa4096 => KeySpec::Rsa4096,
    }
}

#[cfg(test)]
mod tests;
