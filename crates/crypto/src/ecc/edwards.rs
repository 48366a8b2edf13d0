//! Ed25519 and Ed25519ph (RFC 8032).
//!
//! AWS-LC signs whole messages. It has no Ed25519ph through its Rust interface, which ed25519-dalek does, from the same
//! seed, with an empty context. Its message is the digest that the caller sends, as with AWS KMS.

use super::encoding::{self, ED25519_SEED_BYTES};
use crate::SecretBytes;
use crate::error::CryptoError;
use crate::secret::SecretKey256;
use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, ParsedPublicKey};
use digest::Digest;
use ed25519_dalek::hazmat::{ExpandedSecretKey, raw_sign_prehashed};
use ed25519_dalek::{Sha512, Signature, VerifyingKey};
use kms_domain::vocabulary::{KeySpec, SigningAlgorithm};

/// A private key, and the public key that was computed from it.
pub(super) struct Ed25519Key {
    seed: SecretKey256,
    signing: Ed25519KeyPair,
    verifying: Ed25519VerifyingKey,
}

impl Ed25519Key {
    /// Takes a seed; any 32 bytes are one.
    pub(super) fn from_seed(seed: &[u8]) -> Result<Self, CryptoError> {
        let seed =
            SecretKey256::copy_of(seed).ok_or(CryptoError::Library("an Ed25519 seed must be 32 bytes"))?;
        let signing = Ed25519KeyPair::from_seed_unchecked(seed.expose())
            .map_err(|_| CryptoError::Library("Ed25519 refused a seed"))?;
        let verifying =
            Ed25519VerifyingKey::from_bytes(signing.public_key().as_ref()).map_err(CryptoError::Library)?;
        Ok(Self {
            seed,
            signing,
            verifying,
        })
    }

    /// The 32 bytes of RFC 8032.
    pub(super) fn public_key(&self) -> &[u8] {
        self.signing.public_key().as_ref()
    }

    pub(super) fn verifying_key(&self) -> &Ed25519VerifyingKey {
        &self.verifying
    }

    pub(super) fn to_pkcs8(&self) -> Result<SecretBytes, CryptoError> {
        encoding::write_ed25519_private_key(self.seed.expose())
    }

    pub(super) fn to_spki(&self) -> Result<Vec<u8>, CryptoError> {
        let der: Result<PublicKeyX509Der<'_>, _> = self.signing.public_key().as_der();
        der.map(|der| der.as_ref().to_vec())
            .map_err(|_| CryptoError::Library("cannot encode a public key"))
    }

    pub(super) fn sign(&self, algorithm: SigningAlgorithm, message: &[u8]) -> Result<Vec<u8>, CryptoError> {
        let failed = CryptoError::Library("Ed25519 signing failed");
        match algorithm {
            SigningAlgorithm::Ed25519Sha512 => {
                let signature = self.signing.try_sign(message).map_err(|_| failed)?;
                Ok(signature.as_ref().to_vec())
            }
            SigningAlgorithm::Ed25519PhSha512 => {
                // The verifying key enters the signature's hash: it is the one of this seed, computed above, without
                // which two signatures would give the private key away.
                let expanded = ExpandedSecretKey::from(self.seed.expose());
                let verifying_key = &self.verifying.prehashed;
                let signature =
                    raw_sign_prehashed::<Sha512, _>(&expanded, hashed(message), verifying_key, None)
                        .map_err(|_| failed)?;
                Ok(signature.to_bytes().to_vec())
            }
            _ => Err(CryptoError::WrongSpec(KeySpec::EccNistEdwards25519)),
        }
    }
}

/// A public key for Ed25519, parsed, and a point on the curve.
pub(crate) struct Ed25519VerifyingKey {
    whole: ParsedPublicKey,
    prehashed: VerifyingKey,
}

impl Ed25519VerifyingKey {
    /// Takes the 32 bytes of RFC 8032. An error says what is wrong.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, &'static str> {
        let bytes: &[u8; ED25519_SEED_BYTES] = bytes
            .try_into()
            .map_err(|_| "an Ed25519 public key must be 32 bytes")?;
        let whole = ParsedPublicKey::new(&ED25519, bytes).map_err(|_| "Ed25519 refused a public key")?;
        let prehashed = VerifyingKey::from_bytes(bytes).map_err(|_| "Ed25519 refused a public key")?;
        Ok(Self { whole, prehashed })
    }

    /// Checks a signature over a message, or for Ed25519ph over a digest as the message.
    pub(crate) fn verify(
        &self,
        algorithm: SigningAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        let verified = match algorithm {
            SigningAlgorithm::Ed25519Sha512 => self.whole.verify_sig(message, signature).is_ok(),
            SigningAlgorithm::Ed25519PhSha512 => self.verify_prehashed(message, signature),
            _ => return Err(CryptoError::WrongSpec(KeySpec::EccNistEdwards25519)),
        };
        if verified {
            Ok(())
        } else {
            Err(CryptoError::InvalidSignature)
        }
    }

    /// Strictly: a signature whose R has a small order is none that a signer makes, and is refused.
    fn verify_prehashed(&self, message: &[u8], signature: &[u8]) -> bool {
        Signature::from_slice(signature).is_ok_and(|signature| {
            self.prehashed
                .verify_prehashed_strict(hashed(message), None, &signature)
                .is_ok()
        })
    }
}

/// What Ed25519ph signs of a message. AWS KMS gives it the digest that its caller sends as the message, which is so hashed
/// twice: once by the caller and once here.
fn hashed(message: &[u8]) -> Sha512 {
    Sha512::new().chain_update(message)
}
