//! Region signatures: Ed25519 (RFC 8032) over labelled fields. The label prevents a signature from being
//! reused for another purpose.

use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

/// A region's Ed25519 signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signature(pub [u8; Self::BYTES]);

impl Signature {
    /// Length in bytes.
    pub const BYTES: usize = 64;
}

/// The public half of a region's signing key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegionVerifyingKey([u8; Self::BYTES]);

impl RegionVerifyingKey {
    /// Length in bytes.
    pub const BYTES: usize = 32;

    /// Wraps a 32-byte public key (RFC 8032). If it is not a valid point, every verification fails.
    pub const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        Self(bytes)
    }

    /// The 32 bytes of RFC 8032.
    pub const fn as_bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }

    /// Verifies a signature over `fields`, including their label.
    ///
    /// # Errors
    /// [`CryptoError::PeerSignature`].
    pub fn verify(&self, fields: &Fields, signature: &Signature) -> Result<(), CryptoError> {
        UnparsedPublicKey::new(&ED25519, &self.0)
            .verify(fields.as_bytes(), &signature.0)
            .map_err(|_| CryptoError::PeerSignature)
    }
}

/// A region's signing key. It keeps the seed next to AWS-LC's key object, so that the seed can be wrapped for
/// storage.
pub struct RegionSigningKey {
    seed: SecretKey256,
    key_pair: Ed25519KeyPair,
    public: RegionVerifyingKey,
}

impl RegionSigningKey {
    /// Generates a signing key.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn generate(rng: &mut dyn CryptoRng) -> Result<Self, CryptoError> {
        Self::from_seed(SecretKey256::random(rng))
    }

    /// Parses the output of [`RegionSigningKey::private_bytes`].
    ///
    /// # Errors
    /// [`CryptoError::StoredFormat`] if it is not 32 bytes long.
    pub fn from_private_bytes(bytes: &SecretBytes) -> Result<Self, CryptoError> {
        let seed = SecretKey256::copy_of(bytes.expose())
            .ok_or(CryptoError::StoredFormat("a region signing key must be 32 bytes"))?;
        Self::from_seed(seed)
    }

    /// Derives the public key from the seed instead of loading it, so the two cannot disagree.
    fn from_seed(seed: SecretKey256) -> Result<Self, CryptoError> {
        let key_pair = Ed25519KeyPair::from_seed_unchecked(seed.expose())
            .map_err(|_| CryptoError::Library("Ed25519 refused a seed"))?;
        let public = key_pair
            .public_key()
            .as_ref()
            .try_into()
            .map_err(|_| CryptoError::Library("an Ed25519 public key must be 32 bytes"))?;
        Ok(Self {
            seed,
            key_pair,
            public: RegionVerifyingKey(public),
        })
    }

    /// Returns the 32-byte seed (RFC 8032). It is secret and must be wrapped before it is stored.
    pub fn private_bytes(&self) -> &[u8] {
        self.seed.expose()
    }

    /// Returns the public key.
    pub const fn verifying_key(&self) -> RegionVerifyingKey {
        self.public
    }

    /// Signs labelled fields. Each label must be used for only one purpose.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn sign(&self, fields: &Fields) -> Result<Signature, CryptoError> {
        let signature = self
            .key_pair
            .try_sign(fields.as_bytes())
            .map_err(|_| CryptoError::Library("Ed25519 signing failed"))?;
        signature
            .as_ref()
            .try_into()
            .map(Signature)
            .map_err(|_| CryptoError::Library("an Ed25519 signature must be 64 bytes"))
    }
}
