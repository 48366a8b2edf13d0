//! RSA key material: generation, signatures and decryption (RFC 8017).
//!
//! Generated and imported keys are stored in one canonical encoding: PKCS#8 DER (RFC 5958, version 1) around
//! an RSAPrivateKey with e = 65537, p > q and d = e^-1 mod lcm(p - 1, q - 1) (FIPS 186-5, A.1.1).
//!
//! AWS-LC performs key generation and all private-key operations. It blinds them using its own random
//! generator, and checks each result before returning it. The `rsa` crate is used only to parse, encode and
//! validate keys.

mod import;
mod public_key;
mod scheme;

pub(crate) use public_key::RsaPublicKey;

use crate::SecretBytes;
use crate::error::CryptoError;
use crate::rsa_oaep::OaepDigest;
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeyPair, KeySize, OaepPrivateDecryptingKey, PrivateDecryptingKey};
use aws_lc_rs::signature::KeyPair as _;
use kms_domain::vocabulary::{KeySpec, MessageType, SigningAlgorithm};
use scheme::Scheme;
use std::sync::OnceLock;

const STORED_FORMAT: CryptoError =
    CryptoError::StoredFormat("an RSA private key must be canonical PKCS#8 DER and match its key spec");

/// Generates a data key pair. Returns the private key as PKCS#8 DER and the public key as a DER-encoded
/// SubjectPublicKeyInfo.
///
/// # Errors
/// [`CryptoError::WrongSpec`] for a non-RSA spec, or [`CryptoError::Library`].
pub(crate) fn generate_pair(spec: KeySpec) -> Result<(SecretBytes, Vec<u8>), CryptoError> {
    let material = RsaMaterial::generate(spec)?;
    let public_key_der = material.public_key_der().to_vec();
    Ok((material.bytes, public_key_der))
}

/// Returns the modulus length in bits, or `None` for a non-RSA spec.
pub(crate) const fn modulus_bits(spec: KeySpec) -> Option<usize> {
    match spec {
        KeySpec::Rsa2048 => Some(2_048),
        KeySpec::Rsa3072 => Some(3_072),
        KeySpec::Rsa4096 => Some(4_096),
        _ => None,
    }
}

/// Material of an RSA key.
pub struct RsaMaterial {
    spec: KeySpec,
    bytes: SecretBytes,
    key_pair: KeyPair,
    /// Parsed on first use. AWS-LC has separate types for signing and decryption, and a key is used for only
    /// one of them.
    decrypting: OnceLock<OaepPrivateDecryptingKey>,
    public_key: RsaPublicKey,
}

impl RsaMaterial {
    /// Generates a key. This takes between 50 ms and several seconds of CPU time.
    pub(crate) fn generate(spec: KeySpec) -> Result<Self, CryptoError> {
        let size = match spec {
            KeySpec::Rsa2048 => KeySize::Rsa2048,
            KeySpec::Rsa3072 => KeySize::Rsa3072,
            KeySpec::Rsa4096 => KeySize::Rsa4096,
            _ => return Err(CryptoError::WrongSpec(spec)),
        };
        let key_pair =
            KeyPair::generate(size).map_err(|_| CryptoError::Library("RSA key generation failed"))?;
        Self::of(spec, key_pair)
    }

    pub(crate) fn from_stored(spec: KeySpec, bytes: &[u8]) -> Result<Self, CryptoError> {
        let key_pair = KeyPair::from_pkcs8(bytes).map_err(|_| STORED_FORMAT)?;
        let material = Self::of(spec, key_pair).map_err(|_| STORED_FORMAT)?;
        // AWS-LC accepts non-canonical encodings and ignores trailing bytes.
        if material.bytes() != bytes {
            return Err(STORED_FORMAT);
        }
        Ok(material)
    }

    pub(crate) fn import(spec: KeySpec, bytes: &[u8]) -> Result<Self, CryptoError> {
        let modulus_bits = modulus_bits(spec).ok_or(CryptoError::WrongSpec(spec))?;
        Self::of(spec, import::checked_key_pair(modulus_bits, bytes)?)
    }

    fn of(spec: KeySpec, key_pair: KeyPair) -> Result<Self, CryptoError> {
        let not_written = |_| CryptoError::Library("cannot encode an RSA key");
        let bytes = SecretBytes::copy_of(key_pair.as_der().map_err(not_written)?.as_ref());
        let public_key_der = key_pair.public_key().as_der().map_err(not_written)?;
        let public_key = RsaPublicKey::from_der(spec, public_key_der.as_ref()).ok_or(
            CryptoError::Library("the RSA key size does not match the key spec"),
        )?;
        Ok(Self {
            spec,
            bytes,
            key_pair,
            decrypting: OnceLock::new(),
            public_key,
        })
    }

    pub(crate) const fn spec(&self) -> KeySpec {
        self.spec
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.bytes.expose()
    }

    pub(crate) fn public_key_der(&self) -> &[u8] {
        self.public_key.as_der()
    }

    pub(crate) const fn public_key(&self) -> &RsaPublicKey {
        &self.public_key
    }

    /// Signs a message, or a digest of the algorithm's length.
    pub(crate) fn sign(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
    ) -> Result<Vec<u8>, CryptoError> {
        let scheme = Scheme::of(algorithm).ok_or(CryptoError::WrongSpec(self.spec))?;
        let digest = scheme.digest(self.spec, message_type, message)?;
        let mut signature = vec![0; self.key_pair.public_modulus_len()];
        self.key_pair
            .sign_digest(scheme.signing, &digest, &mut signature)
            .map_err(|_| CryptoError::Library("RSA signing failed"))?;
        Ok(signature)
    }

    /// Verifies a signature over a message or its digest.
    pub(crate) fn verify(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        self.public_key
            .verify(algorithm, message_type, message, signature)
    }

    /// Decrypts with RSA-OAEP and an empty label. Returns `None` for every failure. AWS-LC checks the padding
    /// in constant time and does not report the cause.
    pub(crate) fn decrypt(&self, digest: OaepDigest, ciphertext: &[u8]) -> Option<SecretBytes> {
        let key = self.decrypting()?;
        let mut buffer = SecretBytes::new(vec![0; key.min_output_size()].into_boxed_slice());
        let plaintext = key
            .decrypt(digest.algorithm(), ciphertext, buffer.expose_mut(), None)
            .ok()?;
        Some(SecretBytes::copy_of(plaintext))
    }

    fn decrypting(&self) -> Option<&OaepPrivateDecryptingKey> {
        if self.decrypting.get().is_none() {
            let key = PrivateDecryptingKey::from_pkcs8(self.bytes()).ok()?;
            let key = OaepPrivateDecryptingKey::new(key).ok()?;
            return Some(self.decrypting.get_or_init(|| key));
        }
        self.decrypting.get()
    }
}

#[cfg(test)]
pub(crate) mod tests;
