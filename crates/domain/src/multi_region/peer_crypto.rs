//! The trait through which the replication protocol uses cryptography, so that this crate needs none itself.

use crate::model::key::{KeyName, Material, WrappedMaterial};
use crate::model::multi_region::HandoverProof;
use crate::model::rows::{PeerRegion, Region};
use crate::vocabulary::{
    AccessKeyId, AccountId, Epoch, Incarnation, KeyOrigin, KeySpec, MaterialId, RegionName,
};

/// Why a secret could not be encrypted for a peer or decrypted from one. The text never contains the secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ResealError(pub String);

/// The associated data of a key material in transit. The encryption also binds the sender and the receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaterialBinding {
    /// The key that the material belongs to.
    pub key: KeyName,
    /// The material's id.
    pub material_id: MaterialId,
    /// The key's spec.
    pub spec: KeySpec,
    /// The key's origin.
    pub origin: KeyOrigin,
    /// The epoch of the record that carries the material.
    pub epoch: Epoch,
    /// The shared revision of that record.
    pub shared_revision: u64,
}

/// The associated data of an access key's secret in transit. The encryption also binds the sender and the
/// receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretBinding {
    /// The account of the access key's principal.
    pub account: AccountId,
    /// The access key's id.
    pub id: AccessKeyId,
    /// The revision of the record that carries the secret.
    pub revision: u64,
}

/// The context that a proof of possession is bound to, so that it cannot be replayed between other regions or
/// in another failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PossessionContext<'a> {
    /// The region that proves that it has the material.
    pub holder: (&'a RegionName, Incarnation),
    /// The region that verifies the proof.
    pub verifier: (&'a RegionName, Incarnation),
    /// The number of the newest resolution that declared a region lost.
    pub resolution: u64,
}

/// Encrypts secrets for other regions, and decrypts theirs. Production uses HPKE, whose terms *seal* and
/// *open* the methods follow. The simulation uses a model without cryptography.
pub trait Reseal {
    /// A secret that is encrypted for one region.
    type Sealed: Clone;

    /// Unwraps a material and encrypts it to `peer`'s HPKE key. For imported material it encrypts only the
    /// commitment, never the bytes.
    fn seal(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Self::Sealed, ResealError>;

    /// Decrypts a material from `peer`, checks its commitment, and wraps it with this region's wrapping key.
    /// If the key's origin is EXTERNAL, the plaintext is only the commitment.
    fn open_and_wrap(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        encrypted: &Self::Sealed,
    ) -> Result<WrappedMaterial, ResealError>;

    /// Like [`Self::seal`], for the bytes of an imported material.
    fn seal_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Self::Sealed, ResealError>;

    /// Like [`Self::open_and_wrap`], for the bytes of an imported material. They must match `commitment`, which is
    /// wrapped by this region.
    fn open_and_wrap_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        encrypted: &Self::Sealed,
        commitment: &WrappedMaterial,
    ) -> Result<WrappedMaterial, ResealError>;

    /// Unwraps an access key's secret and encrypts it to `peer`'s HPKE key.
    fn seal_secret(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &SecretBinding,
        secret: &WrappedMaterial,
    ) -> Result<Self::Sealed, ResealError>;

    /// Decrypts an access key's secret from `peer`, and wraps it with this region's wrapping key.
    fn open_and_wrap_secret(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &SecretBinding,
        encrypted: &Self::Sealed,
    ) -> Result<WrappedMaterial, ResealError>;

    /// Computes a proof of possession: a tag that requires the material, or the commitment if the material is
    /// imported. The holder sends the tag, and the verifier computes it again to compare.
    fn possession(
        &self,
        region: &Region,
        binding: &MaterialBinding,
        material: &Material,
        context: &PossessionContext<'_>,
    ) -> Result<[u8; 32], ResealError>;

    /// Whether `proof` has a valid signature by `signer` for `key`.
    fn verify_handover(
        &self,
        region: &Region,
        signer: &[u8; 32],
        key: &KeyName,
        proof: &HandoverProof,
    ) -> bool;
}
