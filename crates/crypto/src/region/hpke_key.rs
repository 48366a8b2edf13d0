//! The HPKE keys that peer regions encrypt key material to, and the signed form in which a region publishes
//! them.
//!
//! The suite is X-Wing (0x647A), HKDF-SHA256 (0x0001) and AES-256-GCM (0x0002). An X-Wing private key is a
//! 32-byte seed.

use super::{RegionIdentity, RegionIncarnation, RegionSigningKey, Signature};
use crate::error::CryptoError;
use crate::fields::Fields;
use crate::{CryptoRng, SecretBytes, SecretKey256};
use hpke::aead::{Aead, AesGcm256};
use hpke::kdf::{HkdfSha256, Kdf};
use hpke::kem::XWing;
use hpke::{Deserializable, Kem, Serializable};
use kms_domain::vocabulary::{HpkeKeyId, Timestamp};

const KEY_LABEL: &str = "concord.kms/hpke-key/v1";
const VERSION: u8 = 1;

pub(super) type SuiteKem = XWing;
pub(super) type SuiteKdf = HkdfSha256;
pub(super) type SuiteAead = AesGcm256;

/// Returns the suite's RFC 9180 identifiers: the KEM, KDF and AEAD ids, each as u16be.
pub(super) fn suite_id() -> [u8; 6] {
    let mut suite = [0; 6];
    let ids = [SuiteKem::KEM_ID, SuiteKdf::KDF_ID, SuiteAead::AEAD_ID];
    for (bytes, id) in suite.as_chunks_mut().0.iter_mut().zip(ids) {
        *bytes = id.to_be_bytes();
    }
    suite
}

/// A trusted HPKE public key. It comes from the region's own key pair, from [`SignedHpkeKey::verify`], or
/// from the row of a pinned region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HpkePublicKey {
    id: HpkeKeyId,
    pub(super) key: <SuiteKem as Kem>::PublicKey,
}

impl HpkePublicKey {
    /// Length of the key in bytes.
    pub const BYTES: usize = 1_216;

    /// Parses the 1,216-byte X-Wing key stored in a pinned region's row. Its signature was checked with
    /// [`SignedHpkeKey::verify`] before pinning and is not stored.
    pub fn pinned(id: HpkeKeyId, bytes: &[u8]) -> Result<Self, CryptoError> {
        let key = <SuiteKem as Kem>::PublicKey::from_bytes(bytes)
            .map_err(|_| CryptoError::PeerKey("it is malformed"))?;
        Ok(Self { id, key })
    }

    /// Returns the key's id, which increases with each rotation.
    pub const fn id(&self) -> HpkeKeyId {
        self.id
    }

    /// Returns the 1,216-byte X-Wing encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.key.to_bytes().to_vec()
    }
}

/// A region's HPKE key pair.
pub struct HpkeKeyPair {
    seed: SecretKey256,
    public: HpkePublicKey,
}

impl HpkeKeyPair {
    /// Generates a key pair with the given id.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn generate(id: HpkeKeyId, rng: &mut dyn CryptoRng) -> Result<Self, CryptoError> {
        Self::from_seed(id, SecretKey256::random(rng))
    }

    /// Parses the output of [`HpkeKeyPair::private_bytes`].
    ///
    /// # Errors
    /// [`CryptoError::StoredFormat`] if it is not 32 bytes long.
    pub fn from_private_bytes(id: HpkeKeyId, bytes: &SecretBytes) -> Result<Self, CryptoError> {
        let seed = SecretKey256::copy_of(bytes.expose())
            .ok_or(CryptoError::StoredFormat("an HPKE private key must be 32 bytes"))?;
        Self::from_seed(id, seed)
    }

    fn from_seed(id: HpkeKeyId, seed: SecretKey256) -> Result<Self, CryptoError> {
        let private = expand(&seed)?;
        let key = SuiteKem::sk_to_pk(&private);
        Ok(Self {
            seed,
            public: HpkePublicKey { id, key },
        })
    }

    /// Returns the 32-byte X-Wing seed. It is secret and must be wrapped before it is stored.
    pub fn private_bytes(&self) -> &[u8] {
        self.seed.expose()
    }

    /// Returns the key's id, which increases with each rotation.
    pub const fn id(&self) -> HpkeKeyId {
        self.public.id
    }

    /// Returns the public key.
    pub const fn public(&self) -> &HpkePublicKey {
        &self.public
    }

    /// Expands the seed into a private key for one use. The library zeroizes it on drop.
    pub(super) fn private(&self) -> Result<<SuiteKem as Kem>::PrivateKey, CryptoError> {
        expand(&self.seed)
    }
}

fn expand(seed: &SecretKey256) -> Result<<SuiteKem as Kem>::PrivateKey, CryptoError> {
    <SuiteKem as Kem>::PrivateKey::from_bytes(seed.expose())
        .map_err(|_| CryptoError::Library("X-Wing refused a seed"))
}

/// An HPKE public key with its validity period and its region's signature.
///
/// ```text
/// version 0x01 | u64be id | u64be not before | u64be not after | public key 1216 | signature 64
/// ```
///
/// The signature also covers the cluster, region and incarnation. They are not encoded, because the verifier
/// takes them from the pinned identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedHpkeKey {
    public: HpkePublicKey,
    not_before: Timestamp,
    not_after: Timestamp,
    signature: Signature,
}

impl SignedHpkeKey {
    /// Length of the encoding, in bytes.
    pub const BYTES: usize = 1 + 3 * 8 + HpkePublicKey::BYTES + Signature::BYTES;

    /// Signs the region's own public key as valid from `not_before` to `not_after`, inclusive.
    ///
    /// # Errors
    /// [`CryptoError::Library`].
    pub fn sign(
        cluster: &str,
        owner: &RegionIncarnation,
        public: &HpkePublicKey,
        (not_before, not_after): (Timestamp, Timestamp),
        signing_key: &RegionSigningKey,
    ) -> Result<Self, CryptoError> {
        let statement = statement(cluster, owner, public, not_before, not_after);
        Ok(Self {
            public: public.clone(),
            not_before,
            not_after,
            signature: signing_key.sign(&statement)?,
        })
    }

    /// Assembles a signed key from the fields of a row or message, without verifying it.
    ///
    /// # Errors
    /// [`CryptoError::PeerKey`] if the public key is not a 1,216-byte X-Wing key or the signature is not 64
    /// bytes long.
    pub fn from_parts(
        id: HpkeKeyId,
        public: &[u8],
        (not_before, not_after): (Timestamp, Timestamp),
        signature: &[u8],
    ) -> Result<Self, CryptoError> {
        let signature: [u8; Signature::BYTES] = signature
            .try_into()
            .map_err(|_| CryptoError::PeerKey("its signature is not 64 bytes"))?;
        Ok(Self {
            public: HpkePublicKey::pinned(id, public)?,
            not_before,
            not_after,
            signature: Signature(signature),
        })
    }

    /// Returns a validity period with no start time. With a start time, peers whose clocks lag would reject a
    /// new key.
    pub const fn validity_until(not_after: Timestamp) -> (Timestamp, Timestamp) {
        (Timestamp(0), not_after)
    }

    /// Returns the unverified expiry time.
    pub const fn claimed_not_after(&self) -> Timestamp {
        self.not_after
    }

    /// Returns the unverified key id.
    pub const fn claimed_id(&self) -> HpkeKeyId {
        self.public.id
    }

    /// Returns the region's signature.
    pub const fn signature(&self) -> &Signature {
        &self.signature
    }

    /// Checks that the pinned region signed this key, that it is valid at `now`, and that its id is at least
    /// `id_min`, the highest id accepted so far.
    ///
    /// # Errors
    /// [`CryptoError::PeerSignature`] or [`CryptoError::PeerKey`].
    pub fn verify(
        &self,
        cluster: &str,
        owner: &RegionIdentity,
        now: Timestamp,
        id_min: HpkeKeyId,
    ) -> Result<HpkePublicKey, CryptoError> {
        let statement = statement(
            cluster,
            &owner.incarnation,
            &self.public,
            self.not_before,
            self.not_after,
        );
        owner.signing_key.verify(&statement, &self.signature)?;
        if self.public.id < id_min {
            return Err(CryptoError::PeerKey(
                "its id is lower than that of a previously accepted key",
            ));
        }
        if now < self.not_before {
            return Err(CryptoError::PeerKey("it is not valid yet"));
        }
        if now > self.not_after {
            return Err(CryptoError::PeerKey("it has expired"));
        }
        Ok(self.public.clone())
    }

    /// Encodes the signed key for publication.
    pub fn to_bytes(&self) -> Vec<u8> {
        [
            [VERSION].as_slice(),
            &self.public.id.to_be_bytes(),
            &self.not_before.0.to_be_bytes(),
            &self.not_after.0.to_be_bytes(),
            &self.public.key.to_bytes(),
            &self.signature.0,
        ]
        .concat()
    }

    /// Parses a published key without verifying it.
    ///
    /// # Errors
    /// [`CryptoError::PeerKey`] if it is malformed or has an unknown version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CryptoError> {
        const MALFORMED: CryptoError = CryptoError::PeerKey("it is malformed or has an unknown version");
        if bytes.len() != Self::BYTES {
            return Err(MALFORMED);
        }
        let rest = bytes.strip_prefix(&[VERSION]).ok_or(MALFORMED)?;
        let (id, rest) = take_number(rest).ok_or(MALFORMED)?;
        let (not_before, rest) = take_number(rest).ok_or(MALFORMED)?;
        let (not_after, rest) = take_number(rest).ok_or(MALFORMED)?;
        let (key, signature) = rest.split_last_chunk::<{ Signature::BYTES }>().ok_or(MALFORMED)?;
        let key = <SuiteKem as Kem>::PublicKey::from_bytes(key).map_err(|_| MALFORMED)?;
        Ok(Self {
            public: HpkePublicKey { id, key },
            not_before: Timestamp(not_before),
            not_after: Timestamp(not_after),
            signature: Signature(*signature),
        })
    }
}

fn take_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*number), rest))
}

fn statement(
    cluster: &str,
    owner: &RegionIncarnation,
    public: &HpkePublicKey,
    not_before: Timestamp,
    not_after: Timestamp,
) -> Fields {
    owner
        .append_to(Fields::new(KEY_LABEL).bytes(&suite_id()).text(cluster))
        .number(public.id)
        .number(not_before.0)
        .number(not_after.0)
        .bytes(&public.key.to_bytes())
}
