//! Encrypts key material for other regions, and decrypts theirs, with HPKE. See docs/reference/formats.md.
//!
//! This is the only module of the crate that handles plaintext key material, and only inside `kms-crypto`'s
//! types. For imported material it handles only the commitment, except from a successor to the key's owner.

use std::sync::Arc;

use kms_crypto::CryptoError;
use kms_crypto::access_key::AccessKeyContext;
use kms_crypto::material::{KeyMaterial, MaterialCommitment, MaterialName};
use kms_crypto::region::{
    AccessKeyShipmentContext, HpkeKeyPair, HpkePublicKey, RegionIncarnation, RegionVerifyingKey,
    ShipmentContext, ShipmentHeader, Signature, decrypt_access_key_secret, decrypt_commitment,
    decrypt_material, encrypt_access_key_secret, encrypt_commitment, encrypt_material, handover_fields,
    possession,
};
use kms_crypto::wrap::{MaterialContext, WrappingKey};
use kms_domain::State;
use kms_domain::model::key::{KeyName, Material, WrappedMaterial};
use kms_domain::model::multi_region::HandoverProof;
use kms_domain::model::rows::{ACCESS_KEY_ROW_FORMAT, MATERIAL_ROW_FORMAT, PeerRegion, Region};
use kms_domain::multi_region::{MaterialBinding, PossessionContext, Reseal, ResealError, SecretBinding};
use kms_domain::vocabulary::{Epoch, Incarnation, KeyOrigin, RegionName, Timestamp, WrappingKeyId};
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;

use crate::key_ring::{KeyRing, KeyRingError};

/// Implements [`Reseal`] with the keys and paired regions in one state.
pub(crate) struct HpkeReseal<'a> {
    state: &'a State,
    key_ring: &'a dyn KeyRing,
    expiry_time: Timestamp,
}

impl<'a> HpkeReseal<'a> {
    pub(crate) fn new(state: &'a State, key_ring: &'a dyn KeyRing) -> Self {
        Self {
            state,
            key_ring,
            expiry_time: state.log_time(),
        }
    }

    /// Also consults the wall clock about the expiry of peers' keys. See [`State::hpke_expiry_time`].
    pub(crate) fn at(self, now: Timestamp) -> Self {
        Self {
            expiry_time: self.state.hpke_expiry_time(now),
            ..self
        }
    }

    /// Signs the move of a key's primary role from epoch `from` to epoch `to`.
    pub(crate) fn sign_handover(
        &self,
        key: &KeyName,
        from: &Epoch,
        to: &Epoch,
    ) -> Result<Arc<[u8]>, ResealError> {
        let Some(region) = self.state.region() else {
            return Err(ResealError("this region has not been bootstrapped".to_owned()));
        };
        let fields = handover_fields(&region.cluster, &key.account, &key.key_id, from, to);
        let signing_key = self.key_ring.signing_key(region).map_err(from_key_ring)?;
        let signature = signing_key.sign(&fields).map_err(from_crypto)?;
        Ok(signature.0.to_vec().into())
    }

    fn wrapping_key(&self, region: &Region, id: WrappingKeyId) -> Result<Arc<WrappingKey>, ResealError> {
        let row = self
            .state
            .wrapping_key(id)
            .ok_or_else(|| ResealError(format!("wrapping key {id} is not known")))?;
        self.key_ring.wrapping_key(region, row).map_err(from_key_ring)
    }

    fn unwrap_material(
        &self,
        region: &Region,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<KeyMaterial, ResealError> {
        let wrapped = material.wrapped.as_ref().ok_or_else(|| incomplete(binding))?;
        self.wrapping_key(region, wrapped.wrapping_key)?
            .unwrap_material(&material_place(region, binding), &wrapped.bytes)
            .map_err(from_crypto)
    }

    fn unwrap_commitment(
        &self,
        region: &Region,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<MaterialCommitment, ResealError> {
        let imported = material.imported.as_ref().ok_or_else(|| incomplete(binding))?;
        self.wrapping_key(region, imported.commitment.wrapping_key)?
            .unwrap_commitment(&material_place(region, binding), &imported.commitment.bytes)
            .map_err(from_crypto)
    }

    /// Returns this region's HPKE key pair that the header of `sealed` names.
    fn own_key_pair(&self, region: &Region, sealed: &[u8]) -> Result<Arc<HpkeKeyPair>, ResealError> {
        let header = ShipmentHeader::parse(sealed).map_err(from_crypto)?;
        let row = self.state.hpke_key(header.hpke_key_id).ok_or_else(|| {
            ResealError(format!(
                "HPKE key {} is not known here; pair the regions again",
                header.hpke_key_id
            ))
        })?;
        self.key_ring.hpke_key(region, row).map_err(from_key_ring)
    }

    /// Returns `peer`'s pinned HPKE key unless it has expired.
    pub(crate) fn recipient(&self, peer: &PeerRegion) -> Result<HpkePublicKey, ResealError> {
        if self.expiry_time > peer.hpke_valid_until {
            return Err(ResealError(format!(
                "the HPKE key {} pinned for {} has expired; pair the regions again",
                peer.hpke_key, peer.name
            )));
        }
        HpkePublicKey::pinned(peer.hpke_key, &peer.hpke_public).map_err(from_crypto)
    }

    fn seal_as(
        &self,
        kind: Kind,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Arc<[u8]>, ResealError> {
        let signing_key = self.key_ring.signing_key(region).map_err(from_key_ring)?;
        let source = incarnation_of_region(region);
        let destination = incarnation_of_peer(peer);
        let place = shipment_place(region, &source, &destination, binding);
        let recipient = self.recipient(peer)?;
        let rng = &mut UnwrapErr(SysRng);
        let sealed = match kind {
            Kind::Commitment => {
                let opened = self.unwrap_commitment(region, binding, material)?;
                encrypt_commitment(&opened, &place, &recipient, &signing_key, rng)
            }
            Kind::Material => {
                let opened = self.unwrap_material(region, binding, material)?;
                encrypt_material(&opened, &place, &recipient, &signing_key, rng)
            }
        };
        sealed.map(Arc::from).map_err(from_crypto)
    }

    /// Decrypts a material or a commitment, and wraps it. A material must match the `expected` commitment, if any.
    fn open_as(
        &self,
        kind: Kind,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        sealed: &[u8],
        expected: Option<&MaterialCommitment>,
    ) -> Result<WrappedMaterial, ResealError> {
        let recipient = self.own_key_pair(region, sealed)?;
        let source = incarnation_of_peer(peer);
        let destination = incarnation_of_region(region);
        let signer = RegionVerifyingKey::from_bytes(peer.signing_public);
        let place = shipment_place(region, &source, &destination, binding);
        let wrapping_key = self.wrapping_key(region, region.wrapping_key)?;
        let own_place = material_place(region, binding);
        let rng = &mut UnwrapErr(SysRng);
        let wrapped = match kind {
            Kind::Commitment => decrypt_commitment(sealed, &place, &recipient, &signer)
                .and_then(|opened| wrapping_key.wrap_commitment(&own_place, &opened, rng)),
            Kind::Material => decrypt_material(sealed, &place, &recipient, &signer).and_then(|opened| {
                if expected.is_some_and(|known| !opened.commitment(&place.name).ct_eq(known)) {
                    return Err(CryptoError::PeerCommitment);
                }
                wrapping_key.wrap_material(&own_place, &opened, rng)
            }),
        };
        Ok(WrappedMaterial {
            wrapping_key: wrapping_key.id(),
            bytes: wrapped.map_err(from_crypto)?.into(),
        })
    }
}

impl Reseal for HpkeReseal<'_> {
    type Sealed = Arc<[u8]>;

    fn seal(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Arc<[u8]>, ResealError> {
        self.seal_as(kind_of(binding), region, peer, binding, material)
    }

    fn open_and_wrap(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        sealed: &Arc<[u8]>,
    ) -> Result<WrappedMaterial, ResealError> {
        self.open_as(kind_of(binding), region, peer, binding, sealed, None)
    }

    fn seal_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Arc<[u8]>, ResealError> {
        self.seal_as(Kind::Material, region, peer, binding, material)
    }

    fn open_and_wrap_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        sealed: &Arc<[u8]>,
        commitment: &WrappedMaterial,
    ) -> Result<WrappedMaterial, ResealError> {
        let expected = self
            .wrapping_key(region, commitment.wrapping_key)?
            .unwrap_commitment(&material_place(region, binding), &commitment.bytes)
            .map_err(from_crypto)?;
        self.open_as(Kind::Material, region, peer, binding, sealed, Some(&expected))
    }

    fn seal_secret(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &SecretBinding,
        secret: &WrappedMaterial,
    ) -> Result<Arc<[u8]>, ResealError> {
        let signing_key = self.key_ring.signing_key(region).map_err(from_key_ring)?;
        let source = incarnation_of_region(region);
        let destination = incarnation_of_peer(peer);
        let place = secret_shipment_place(region, &source, &destination, binding);
        let recipient = self.recipient(peer)?;
        let opened = self
            .wrapping_key(region, secret.wrapping_key)?
            .unwrap_access_key_secret(&access_key_place(region, binding), &secret.bytes)
            .map_err(from_crypto)?;
        encrypt_access_key_secret(&opened, &place, &recipient, &signing_key, &mut UnwrapErr(SysRng))
            .map(Arc::from)
            .map_err(from_crypto)
    }

    fn open_and_wrap_secret(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &SecretBinding,
        sealed: &Arc<[u8]>,
    ) -> Result<WrappedMaterial, ResealError> {
        let recipient = self.own_key_pair(region, sealed)?;
        let source = incarnation_of_peer(peer);
        let destination = incarnation_of_region(region);
        let signer = RegionVerifyingKey::from_bytes(peer.signing_public);
        let place = secret_shipment_place(region, &source, &destination, binding);
        let wrapping_key = self.wrapping_key(region, region.wrapping_key)?;
        let own_place = access_key_place(region, binding);
        let wrapped = decrypt_access_key_secret(sealed, &place, &recipient, &signer)
            .and_then(|opened| {
                wrapping_key.wrap_access_key_secret(&own_place, &opened, &mut UnwrapErr(SysRng))
            })
            .map_err(from_crypto)?;
        Ok(WrappedMaterial {
            wrapping_key: wrapping_key.id(),
            bytes: wrapped.into(),
        })
    }

    fn possession(
        &self,
        region: &Region,
        binding: &MaterialBinding,
        material: &Material,
        context: &PossessionContext<'_>,
    ) -> Result<[u8; 32], ResealError> {
        let commitment = match kind_of(binding) {
            Kind::Commitment => self.unwrap_commitment(region, binding, material)?,
            Kind::Material => {
                let opened = self.unwrap_material(region, binding, material)?;
                opened.commitment(&material_name(binding))
            }
        };
        let region_incarnation = |(region, incarnation): (&RegionName, Incarnation)| RegionIncarnation {
            region: region.clone(),
            incarnation,
        };
        let holder = region_incarnation(context.holder);
        let verifier = region_incarnation(context.verifier);
        Ok(possession(
            &commitment,
            &region.cluster,
            &holder,
            &verifier,
            context.resolution,
        ))
    }

    fn verify_handover(
        &self,
        region: &Region,
        signer: &[u8; 32],
        key: &KeyName,
        proof: &HandoverProof,
    ) -> bool {
        let Ok(signature) = <[u8; 64]>::try_from(&*proof.signature) else {
            return false;
        };
        let fields = handover_fields(&region.cluster, &key.account, &key.key_id, &proof.from, &proof.to);
        RegionVerifyingKey::from_bytes(*signer)
            .verify(&fields, &Signature(signature))
            .is_ok()
    }
}

/// What is shipped for a key material.
#[derive(Clone, Copy)]
enum Kind {
    /// The secret itself.
    Material,
    /// Only a commitment to the secret, because imported material is not replicated.
    Commitment,
}

fn kind_of(binding: &MaterialBinding) -> Kind {
    match binding.origin {
        KeyOrigin::External => Kind::Commitment,
        KeyOrigin::AwsKms | KeyOrigin::AwsCloudHsm | KeyOrigin::ExternalKeyStore | KeyOrigin::Kmip => {
            Kind::Material
        }
    }
}

fn incomplete(binding: &MaterialBinding) -> ResealError {
    ResealError(format!(
        "the row of material {} holds nothing to seal",
        binding.material_id
    ))
}

fn access_key_place<'a>(region: &'a Region, binding: &SecretBinding) -> AccessKeyContext<'a> {
    AccessKeyContext {
        cluster: &region.cluster,
        region: &region.name,
        account: binding.account,
        id: binding.id,
        row_format: ACCESS_KEY_ROW_FORMAT,
    }
}

fn secret_shipment_place<'a>(
    region: &'a Region,
    source: &'a RegionIncarnation,
    destination: &'a RegionIncarnation,
    binding: &SecretBinding,
) -> AccessKeyShipmentContext<'a> {
    AccessKeyShipmentContext {
        cluster: &region.cluster,
        source,
        destination,
        account: binding.account,
        id: binding.id,
        revision: binding.revision,
    }
}

/// Returns this region's name and current incarnation.
pub fn incarnation_of_region(region: &Region) -> RegionIncarnation {
    RegionIncarnation {
        region: region.name.clone(),
        incarnation: region.incarnation,
    }
}

/// Returns a peer's name and pinned incarnation.
pub fn incarnation_of_peer(peer: &PeerRegion) -> RegionIncarnation {
    RegionIncarnation {
        region: peer.name.clone(),
        incarnation: peer.incarnation,
    }
}

fn material_name(binding: &MaterialBinding) -> MaterialName {
    MaterialName {
        account: binding.key.account,
        key_id: binding.key.key_id,
        material_id: binding.material_id,
    }
}

fn material_place<'a>(region: &'a Region, binding: &MaterialBinding) -> MaterialContext<'a> {
    MaterialContext {
        cluster: &region.cluster,
        region: &region.name,
        name: material_name(binding),
        spec: binding.spec,
        origin: binding.origin,
        row_format: MATERIAL_ROW_FORMAT,
    }
}

fn shipment_place<'a>(
    region: &'a Region,
    source: &'a RegionIncarnation,
    destination: &'a RegionIncarnation,
    binding: &'a MaterialBinding,
) -> ShipmentContext<'a> {
    ShipmentContext {
        cluster: &region.cluster,
        source,
        destination,
        name: material_name(binding),
        spec: binding.spec,
        epoch: &binding.epoch,
        revision: binding.shared_revision,
    }
}

fn from_crypto(error: CryptoError) -> ResealError {
    ResealError(error.to_string())
}

fn from_key_ring(error: KeyRingError) -> ResealError {
    ResealError(error.to_string())
}
