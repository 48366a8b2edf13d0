//! HMAC key material (FIPS 198-1), implemented with AWS-LC. Generated keys have the length of their digest.
//! Imported keys can be up to 1,024 bits long.

use crate::error::CryptoError;
use crate::{CryptoRng, SecretBytes};
use aws_lc_rs::hmac;
use kms_domain::vocabulary::{KeySpec, MacAlgorithm};

/// The longest key that AWS KMS imports.
const KEY_BYTES_MAX: usize = 128;

/// Material of an HMAC key.
pub struct HmacMaterial {
    spec: KeySpec,
    bytes: SecretBytes,
}

impl HmacMaterial {
    pub(crate) fn generate(spec: KeySpec, rng: &mut dyn CryptoRng) -> Result<Self, CryptoError> {
        Ok(Self {
            spec,
            bytes: SecretBytes::random(key_bytes(spec)?, rng),
        })
    }

    pub(crate) fn from_stored(spec: KeySpec, bytes: &[u8]) -> Result<Self, CryptoError> {
        let refusal =
            CryptoError::StoredFormat("an HMAC key must be between its digest length and 128 bytes");
        Self::of_allowed_length(spec, bytes, refusal)
    }

    /// Imports a key that is at least as long as the digest and at most 128 bytes.
    pub(crate) fn import(spec: KeySpec, bytes: &[u8]) -> Result<Self, CryptoError> {
        let refusal = match spec {
            KeySpec::Hmac224 => "HMAC_224 key material must be 28 to 128 bytes",
            KeySpec::Hmac256 => "HMAC_256 key material must be 32 to 128 bytes",
            KeySpec::Hmac384 => "HMAC_384 key material must be 48 to 128 bytes",
            _ => "HMAC_512 key material must be 64 to 128 bytes",
        };
        Self::of_allowed_length(spec, bytes, CryptoError::ImportedMaterial(refusal))
    }

    fn of_allowed_length(spec: KeySpec, bytes: &[u8], refusal: CryptoError) -> Result<Self, CryptoError> {
        if !(key_bytes(spec)?..=KEY_BYTES_MAX).contains(&bytes.len()) {
            return Err(refusal);
        }
        Ok(Self {
            spec,
            bytes: SecretBytes::copy_of(bytes),
        })
    }

    pub(crate) const fn spec(&self) -> KeySpec {
        self.spec
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.bytes.expose()
    }

    /// Computes the full-length MAC.
    pub(crate) fn generate_mac(&self, algorithm: MacAlgorithm, message: &[u8]) -> Vec<u8> {
        hmac::sign(&self.key(algorithm), message).as_ref().to_vec()
    }

    /// Verifies a MAC in constant time. Truncated MACs are rejected.
    pub(crate) fn verify_mac(
        &self,
        algorithm: MacAlgorithm,
        message: &[u8],
        mac: &[u8],
    ) -> Result<(), CryptoError> {
        hmac::verify(&self.key(algorithm), message, mac).map_err(|_| CryptoError::InvalidMac)
    }

    /// Creates AWS-LC's key object, which is zeroized after each call. This costs two hash blocks and avoids
    /// a second long-lived copy of the secret.
    fn key(&self, algorithm: MacAlgorithm) -> hmac::Key {
        let algorithm = match algorithm {
            MacAlgorithm::HmacSha224 => hmac::HMAC_SHA224,
            MacAlgorithm::HmacSha256 => hmac::HMAC_SHA256,
            MacAlgorithm::HmacSha384 => hmac::HMAC_SHA384,
            MacAlgorithm::HmacSha512 => hmac::HMAC_SHA512,
        };
        hmac::Key::new(algorithm, self.bytes.expose())
    }
}

/// Returns the length of a generated key in bytes, which is also the minimum for an imported key.
const fn key_bytes(spec: KeySpec) -> Result<usize, CryptoError> {
    match spec {
        KeySpec::Hmac224 => Ok(28),
        KeySpec::Hmac256 => Ok(32),
        KeySpec::Hmac384 => Ok(48),
        KeySpec::Hmac512 => Ok(64),
        _ => Err(CryptoError::SpecNotSupported(spec)),
    }
}

#[cfg(test)]
mod tests;
