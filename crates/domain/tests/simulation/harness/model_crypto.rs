//! A plaintext model of the cryptography. A ciphertext lists everything that it is bound to, and a signature
//! contains its signer. Nothing is secret, but the model rejects whatever real cryptography would reject.

use kms_domain::model::key::{KeyName, Material, WrappedMaterial};
use kms_domain::model::multi_region::HandoverProof;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::multi_region::{MaterialBinding, PossessionContext, Reseal, ResealError, SecretBinding};
use kms_domain::vocabulary::{Epoch, HpkeKeyId, Incarnation, KeyOrigin, RegionName};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

const COMMITMENT: &[u8] = b"commitment to ";

/// The context to which a ciphertext is bound.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Binding {
    Material(MaterialBinding),
    Secret(SecretBinding),
}

/// Key material, a commitment to imported material, or an access key's secret, in transit between regions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ciphertext {
    pub(crate) source: (RegionName, Incarnation),
    pub(crate) destination: (RegionName, Incarnation),
    pub(crate) hpke_key: HpkeKeyId,
    pub(crate) hpke_public: Arc<[u8]>,
    pub(crate) binding: Binding,
    pub(crate) secret: Vec<u8>,
}

/// Wraps a secret for `region`, as the region's name, a zero byte and the secret.
pub(crate) fn wrap(region: &Region, secret: &[u8]) -> WrappedMaterial {
    let mut bytes = region.name.as_str().as_bytes().to_vec();
    bytes.push(0);
    bytes.extend_from_slice(secret);
    WrappedMaterial {
        wrapping_key: region.wrapping_key,
        bytes: bytes.into(),
    }
}

/// Reverses [`wrap`]. Returns `None` if another region wrapped the secret.
pub(crate) fn unwrap(region: &RegionName, wrapped: &WrappedMaterial) -> Option<Vec<u8>> {
    let prefix = region.as_str().as_bytes();
    let rest = wrapped.bytes.strip_prefix(prefix)?;
    rest.strip_prefix(&[0]).map(<[u8]>::to_vec)
}

/// Returns the commitment by which imported bytes are recognized. It contains the bytes, so that the
/// simulated owner can recover them.
pub(crate) fn commit(secret: &[u8]) -> Vec<u8> {
    [COMMITMENT, secret].concat()
}

/// Reverses [`commit`].
pub(crate) fn committed(commitment: &[u8]) -> Option<Vec<u8>> {
    commitment.strip_prefix(COMMITMENT).map(<[u8]>::to_vec)
}

/// Signs a handover. The signature is the signer's public key followed by the whole signed text.
pub(crate) fn sign(signer: &[u8; 32], key: &KeyName, from: &Epoch, to: &Epoch) -> HandoverProof {
    HandoverProof {
        from: from.clone(),
        to: to.clone(),
        signature: signed_text(signer, key, from, to).into(),
    }
}

fn signed_text(signer: &[u8; 32], key: &KeyName, from: &Epoch, to: &Epoch) -> Vec<u8> {
    let mut text = signer.to_vec();
    text.extend_from_slice(key.account.digits());
    text.extend_from_slice(&key.key_id.bytes);
    for epoch in [from, to] {
        text.extend_from_slice(&epoch.counter.to_be_bytes());
        text.extend_from_slice(&epoch.incarnation.0);
        text.extend_from_slice(epoch.region.as_str().as_bytes());
        text.push(0);
    }
    text
}

/// Returns the binding of imported bytes, which travel as generated material does.
fn as_generated(binding: &MaterialBinding) -> MaterialBinding {
    MaterialBinding {
        origin: KeyOrigin::AwsKms,
        ..binding.clone()
    }
}

/// The model's implementation of the cryptography between regions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ModelCrypto;

impl Reseal for ModelCrypto {
    type Sealed = Ciphertext;

    fn seal(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Ciphertext, ResealError> {
        let wrapped = match binding.origin {
            KeyOrigin::External => material.imported.as_ref().map(|imported| &imported.commitment),
            _ => material.wrapped.as_ref(),
        };
        let secret = wrapped
            .and_then(|wrapped| unwrap(&region.name, wrapped))
            .ok_or_else(|| ResealError("missing, or wrapped by another region".into()))?;
        Ok(Ciphertext {
            source: (region.name.clone(), region.incarnation),
            destination: (peer.name.clone(), peer.incarnation),
            hpke_key: peer.hpke_key,
            hpke_public: peer.hpke_public.clone(),
            binding: Binding::Material(binding.clone()),
            secret,
        })
    }

    fn open_and_wrap(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        ciphertext: &Ciphertext,
    ) -> Result<WrappedMaterial, ResealError> {
        let is_valid = ciphertext.source == (peer.name.clone(), peer.incarnation)
            && ciphertext.destination == (region.name.clone(), region.incarnation)
            && ciphertext.hpke_key <= region.hpke_key
            && ciphertext.binding == Binding::Material(binding.clone())
            && committed(&ciphertext.secret).is_some() == (binding.origin == KeyOrigin::External);
        if !is_valid {
            return Err(ResealError("cannot decrypt the material".into()));
        }
        Ok(wrap(region, &ciphertext.secret))
    }

    fn seal_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        material: &Material,
    ) -> Result<Ciphertext, ResealError> {
        self.seal(region, peer, &as_generated(binding), material)
    }

    fn open_and_wrap_imported(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &MaterialBinding,
        sealed: &Ciphertext,
        commitment: &WrappedMaterial,
    ) -> Result<WrappedMaterial, ResealError> {
        if unwrap(&region.name, commitment) != Some(commit(&sealed.secret)) {
            return Err(ResealError("the material does not match its commitment".into()));
        }
        self.open_and_wrap(region, peer, &as_generated(binding), sealed)
    }

    fn seal_secret(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &SecretBinding,
        secret: &WrappedMaterial,
    ) -> Result<Ciphertext, ResealError> {
        let secret =
            unwrap(&region.name, secret).ok_or_else(|| ResealError("wrapped by another region".into()))?;
        Ok(Ciphertext {
            source: (region.name.clone(), region.incarnation),
            destination: (peer.name.clone(), peer.incarnation),
            hpke_key: peer.hpke_key,
            hpke_public: peer.hpke_public.clone(),
            binding: Binding::Secret(binding.clone()),
            secret,
        })
    }

    fn open_and_wrap_secret(
        &self,
        region: &Region,
        peer: &PeerRegion,
        binding: &SecretBinding,
        ciphertext: &Ciphertext,
    ) -> Result<WrappedMaterial, ResealError> {
        let is_valid = ciphertext.source == (peer.name.clone(), peer.incarnation)
            && ciphertext.destination == (region.name.clone(), region.incarnation)
            && ciphertext.hpke_key <= region.hpke_key
            && ciphertext.binding == Binding::Secret(binding.clone());
        if !is_valid {
            return Err(ResealError("cannot decrypt the secret".into()));
        }
        Ok(wrap(region, &ciphertext.secret))
    }

    fn possession(
        &self,
        region: &Region,
        binding: &MaterialBinding,
        material: &Material,
        said: &PossessionContext<'_>,
    ) -> Result<[u8; 32], ResealError> {
        let wrapped = match binding.origin {
            KeyOrigin::External => material.imported.as_ref().map(|imported| &imported.commitment),
            _ => material.wrapped.as_ref(),
        };
        let secret = wrapped.and_then(|wrapped| unwrap(&region.name, wrapped));
        let secret = secret.ok_or_else(|| ResealError("the material is missing".into()))?;
        let mut hasher = DefaultHasher::new();
        (secret, said.holder, said.verifier, said.resolution).hash(&mut hasher);
        let mut tag = [0; 32];
        tag[..8].copy_from_slice(&hasher.finish().to_be_bytes());
        Ok(tag)
    }

    fn verify_handover(
        &self,
        _region: &Region,
        signer: &[u8; 32],
        key: &KeyName,
        proof: &HandoverProof,
    ) -> bool {
        *proof.signature == *signed_text(signer, key, &proof.from, &proof.to)
    }
}
