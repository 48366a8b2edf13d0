//! Ed25519 and Ed25519ph (RFC 8032).
//!
//! AWS-LC handles Ed25519. Its Rust API lacks Ed25519ph, so `ed25519-dalek` handles that, with the same seed
//! and an empty context.

use super::encoding::{self, ED25519_SEED_BYTES};
use crate::SecretBytes;
use crate::error::CryptoError;
use crate::secret::SecretKey256;
use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, ParsedPublicKey};
use digest::consts::U64;
use digest::{Digest, FixedOutput, HashMarker, Output, OutputSizeUser, Update};
use ed25519_dalek::hazmat::{ExpandedSecretKey, raw_sign_prehashed};
use ed25519_dalek::{Sha512, Signature, VerifyingKey};
use kms_domain::vocabulary::{KeySpec, MessageType, SigningAlgorithm};

/// A private key, and the public key that was computed from it.
pub(super) struct Ed25519Key {
    seed: SecretKey256,
    signing: Ed25519KeyPair,
    verifying: Ed25519VerifyingKey,
}

impl Ed25519Key {
    /// Creates a key from a seed. Any 32 bytes are a valid seed.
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

    pub(super) fn sign(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
    ) -> Result<Vec<u8>, CryptoError> {
        let failed = CryptoError::Library("Ed25519 signing failed");
        match algorithm {
            SigningAlgorithm::Ed25519Sha512 => {
                let signature = self.signing.try_sign(message).map_err(|_| failed)?;
                Ok(signature.as_ref().to_vec())
            }
            SigningAlgorithm::Ed25519PhSha512 => {
                // The verifying key must be the one derived from this seed. Signing the same message with two
                // different verifying keys would reveal the private key.
                let expanded = ExpandedSecretKey::from(self.seed.expose());
                let verifying_key = &self.verifying.prehashed;
                let prehash = Prehash::of(message_type, message)?;
                let signature = raw_sign_prehashed::<Sha512, _>(&expanded, prehash, verifying_key, None)
                    .map_err(|_| failed)?;
                Ok(signature.to_bytes().to_vec())
            }
            _ => Err(CryptoError::WrongSpec(KeySpec::EccNistEdwards25519)),
        }
    }
}

/// A parsed Ed25519 public key, validated to be on the curve.
pub(crate) struct Ed25519VerifyingKey {
    whole: ParsedPublicKey,
    prehashed: VerifyingKey,
}

impl Ed25519VerifyingKey {
    /// Parses a 32-byte public key (RFC 8032).
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, &'static str> {
        let bytes: &[u8; ED25519_SEED_BYTES] = bytes
            .try_into()
            .map_err(|_| "an Ed25519 public key must be 32 bytes")?;
        let whole = ParsedPublicKey::new(&ED25519, bytes).map_err(|_| "Ed25519 refused a public key")?;
        let prehashed = VerifyingKey::from_bytes(bytes).map_err(|_| "Ed25519 refused a public key")?;
        Ok(Self { whole, prehashed })
    }

    /// Verifies a signature.
    pub(crate) fn verify(
        &self,
        algorithm: SigningAlgorithm,
        message_type: MessageType,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), CryptoError> {
        let verified = match algorithm {
            SigningAlgorithm::Ed25519Sha512 => self.whole.verify_sig(message, signature).is_ok(),
            SigningAlgorithm::Ed25519PhSha512 => {
                self.verify_prehashed(Prehash::of(message_type, message)?, signature)
            }
            _ => return Err(CryptoError::WrongSpec(KeySpec::EccNistEdwards25519)),
        };
        if verified {
            Ok(())
        } else {
            Err(CryptoError::InvalidSignature)
        }
    }

    /// Verifies strictly, which rejects a small-order R. An honest signer never produces one.
    fn verify_prehashed(&self, prehash: Prehash, signature: &[u8]) -> bool {
        Signature::from_slice(signature).is_ok_and(|signature| {
            self.prehashed
                .verify_prehashed_strict(prehash, None, &signature)
                .is_ok()
        })
    }
}

/// The SHA-512 digest that Ed25519ph signs. `ed25519-dalek` takes a hash function's state instead of its
/// output, so this type acts as a state that finalizes to the digest.
#[derive(Default)]
struct Prehash(Output<Sha512>);

impl Prehash {
    /// As in AWS KMS, a DIGEST message is hashed like a RAW one, so its original data is hashed twice.
    fn of(message_type: MessageType, message: &[u8]) -> Result<Self, CryptoError> {
        if message_type != MessageType::PreHash {
            return Ok(Self(Sha512::digest(message)));
        }
        Output::<Sha512>::try_from(message)
            .map(Self)
            .map_err(|_| CryptoError::DigestLength(SigningAlgorithm::Ed25519PhSha512))
    }
}

impl HashMarker for Prehash {}

impl OutputSizeUser for Prehash {
    type OutputSize = U64;
}

impl Update for Prehash {
    /// The library only finalizes the state. The test with the vector of RFC 8032 would reveal a change.
    fn update(&mut self, _: &[u8]) {}
}

impl FixedOutput for Prehash {
    fn finalize_into(self, output: &mut Output<Self>) {
        *output = self.0;
    }
}
