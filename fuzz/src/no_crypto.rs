//! A stand-in for cryptography that accepts everything, so that inputs reach the protocol's rules.

use kms_domain::model::key::{KeyName, Material, WrappedMaterial};
use kms_domain::model::multi_region::HandoverProof;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::multi_region::{MaterialBinding, PossessionContext, Reseal, ResealError, SecretBinding};
use std::sync::Arc;

/// Accepts every ciphertext and signature. Only the protocol's rules then check a shipment, as they would for
/// one from a compromised region that can sign anything.
pub(crate) struct NoCrypto;

impl Reseal for NoCrypto {
    type Sealed = Arc<[u8]>;

    fn seal(
        &self,
        _: &Region,
        _: &PeerRegion,
        _: &MaterialBinding,
        material: &Material,
    ) -> Result<Arc<[u8]>, ResealError> {
        let commitment = material.imported.as_ref().map(|imported| &imported.commitment);
        let sealed = commitment.or(material.wrapped.as_ref());
        Ok(Arc::clone(
            &sealed.expect("generated material is always present").bytes,
        ))
    }

    fn open_and_wrap(
        &self,
        region: &Region,
        _: &PeerRegion,
        _: &MaterialBinding,
        sealed: &Arc<[u8]>,
    ) -> Result<WrappedMaterial, ResealError> {
        Ok(WrappedMaterial {
            wrapping_key: region.wrapping_key,
            bytes: Arc::clone(sealed),
        })
    }

    fn seal_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Arc<[u8]>, ResealError> {
        self.seal(region, peer, binding, material)
    }

    fn open_and_wrap_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        sealed: &Arc<[u8]>,
        _: &WrappedMaterial,
    ) -> Result<WrappedMaterial, ResealError> {
        self.open_and_wrap(region, peer, binding, sealed)
    }

    fn seal_secret(
        &self,
        _: &Region,
        _: &PeerRegion,
        _: &SecretBinding,
        secret: &WrappedMaterial,
    ) -> Result<Arc<[u8]>, ResealError> {
        Ok(Arc::clone(&secret.bytes))
    }

    fn open_and_wrap_secret(
        &self,
        region: &Region,
        _: &PeerRegion,
        _: &SecretBinding,
        sealed: &Arc<[u8]>,
    ) -> Result<WrappedMaterial, ResealError> {
        Ok(WrappedMaterial {
            wrapping_key: region.wrapping_key,
            bytes: Arc::clone(sealed),
        })
    }

    fn possession(
        &self,
        _: &Region,
        _: &MaterialBinding,
        _: &Material,
        _: &PossessionContext<'_>,
    ) -> Result<[u8; 32], ResealError> {
        Ok([0; 32])
    }

    fn verify_handover(&self, _: &Region, _: &[u8; 32], _: &KeyName, _: &HandoverProof) -> bool {
        true
    }
}
