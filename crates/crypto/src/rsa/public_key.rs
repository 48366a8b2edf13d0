//! Parsed RSA public keys.

use super::modulus_bits;
use super::scheme::{SCHEMES, Scheme};
use crate::error::CryptoError;
use crate::rsa_oaep::OaepDigest;
use aws_lc_rs::rsa::{OaepPublicEncryptingKey, PublicEncryptingKey};
use aws_lc_rs::signature::ParsedPublicKey;
use kms_domain::vocabulary::{KeySpec, MessageType, SigningAlgorithm};
use rsa::pkcs1;
use rsa::pkcs8::SubjectPublicKeyInfoRef;
use std::sync::OnceLock;

/// An RSA public key. Tests use the same type to verify external vectors.
pub(crate) struct RsaPublicKey {
    spec: KeySpec,
    der: Vec<u8>,
    encrypting: OaepPublicEncryptingKey,
    /// AWS-LC needs one parsed key per signature scheme. They are created lazily, because most keys use one
    /// scheme, and boxed to keep `KeyMaterial` small.
    verifying: Box<[OnceLock<ParsedPublicKey>; SCHEMES]>,
}

impl RsaPublicKey {
    /// Parses a DER-encoded SubjectPublicKeyInfo. Returns `None` unless it is an RSA key with exactly the
    /// spec's modulus length.
    ///
    /// id-RSASSA-PSS keys are rejected too. They can carry parameters, which AWS-LC would use instead of the
    /// requested signing algorithm.
    pub(crate) fn from_der(spec: KeySpec, der: &[u8]) -> Option<Self> {
        let info = SubjectPublicKeyInfoRef::try_from(der).ok()?;
        if info.algorithm != pkcs1::ALGORITHM_ID {
            return None;
        }
        let encrypting = PublicEncryptingKey::from_der(der).ok()?;
        let encrypting = OaepPublicEncryptingKey::new(encrypting).ok()?;
        if Some(encrypting.key_size_bits()) != modulus_bits(spec) {
            return None;
        }
        Some(Self {
            spec,
            der: der.to_vec(),
            encrypting,
            verifying: Box::new([const { OnceLock::new() }; SCHEMES]),
        })
    }

    /// Returns the DER-encoded SubjectPublicKeyInfo (RFC 5280).
    pub(crate) fn as_der(&self) -> &[u8] {
        &self.der
    }

    /// Length of the modulus, of a signature and of a ciphertext, in bytes.
    pub(crate) fn modulus_bytes(&self) -> usize {
        self.encrypting.key_size_bytes()
    }

    /// Verifies a signature over a message or its digest.
    pub(crate) fn verify(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        let scheme = Scheme::of(algorithm).ok_or(CryptoError::WrongSpec(self.spec))?;
        let digest = scheme.digest(self.spec, message_type, message)?;
        self.verifying(&scheme)?
            .verify_digest_sig(&digest, signature)
            .map_err(|_| CryptoError::InvalidSignature)
    }

    /// Encrypts with RSA-OAEP and an empty label. The plaintext must not exceed
    /// [`plaintext_bytes_max`](crate::rsa_oaep::plaintext_bytes_max).
    pub(crate) fn encrypt(&self, digest: OaepDigest, plaintext: &[u8]) -> Result<Vec<u8>, CryptoError> {
        let mut ciphertext = vec![0; self.encrypting.ciphertext_size()];
        self.encrypting
            .encrypt(digest.algorithm(), plaintext, &mut ciphertext, None)
            .map_err(|_| CryptoError::Library("RSA-OAEP encryption failed"))?;
        Ok(ciphertext)
    }

    fn verifying(&self, scheme: &Scheme) -> Result<&ParsedPublicKey, CryptoError> {
        let parsed = &self.verifying[scheme.index];
        if let Some(key) = parsed.get() {
            return Ok(key);
        }
        let key = ParsedPublicKey::new(scheme.verifying, &self.der)
            .map_err(|_| CryptoError::Library("cannot parse an RSA public key"))?;
        Ok(parsed.get_or_init(|| key))
    }
}
