//! Fuzzes the HPKE decryption of key material, and of commitments to imported material, from another region.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use crate::inputs::mutate;
use crate::region_keys::{LOCAL_KEYS, PEER_KEYS};
use crate::world::{CLUSTER, multi_region_key};
use kms_crypto::region::{
    ShipmentContext, ShipmentHeader, decrypt_commitment, decrypt_material, encrypt_commitment,
    encrypt_material,
};
use kms_crypto::{Fields, KeyMaterial, MaterialCommitment, MaterialName, SecretBytes};
use kms_domain::vocabulary::{Epoch, KeySpec, MaterialId};
use std::sync::LazyLock;

const HEADER_BYTES: usize = 1 + 6 + 8;
const ENC_BYTES: usize = 1_120;
const SIGNATURE_BYTES: usize = 64;
const MATERIAL: [u8; 32] = [0x44; 32];
const COMMITMENT: [u8; 32] = [0x45; 32];

/// A payload type: its labels, a valid frame, and a function that decrypts a frame.
struct Payload {
    info_label: &'static str,
    signature_label: &'static str,
    sealed: Vec<u8>,
    opens: fn(&[u8]) -> bool,
}

static PAYLOADS: LazyLock<[Payload; 2]> = LazyLock::new(|| {
    let (recipient, signing, rng) = (LOCAL_KEYS.hpke.public(), &PEER_KEYS.signing, &mut FixedRng(4));
    let material = KeyMaterial::from_bytes(KeySpec::SymmetricDefault, &SecretBytes::copy_of(&MATERIAL));
    let material = material.expect("32 bytes are material");
    let commitment = MaterialCommitment::from_bytes(COMMITMENT);
    [
        Payload {
            info_label: "concord.kms/hpke/v1",
            signature_label: "concord.kms/hpke-shipment/v1",
            sealed: encrypt_material(&material, &place(), recipient, signing, rng)
                .expect("encryption succeeds"),
            opens: opens_as_material,
        },
        Payload {
            info_label: "concord.kms/hpke-commitment/v1",
            signature_label: "concord.kms/hpke-commitment-shipment/v1",
            sealed: encrypt_commitment(&commitment, &place(), recipient, signing, rng)
                .expect("encryption succeeds"),
            opens: opens_as_commitment,
        },
    ]
});

static EPOCH: LazyLock<Epoch> = LazyLock::new(|| Epoch {
    counter: 3,
    region: PEER_KEYS.owner.region.clone(),
    incarnation: PEER_KEYS.owner.incarnation,
});

/// Decrypts the input as a frame and as a mutation of a valid one, each also with a valid signature from the
/// sender. Checks that only the original frames decrypt, and only as their own type, even if the sender is
/// malicious.
pub fn sealed_material(bytes: &[u8]) -> bool {
    for payload in PAYLOADS.iter() {
        let changed = mutate(&payload.sealed, bytes);
        opens(&changed);
        for signed in [payload.signed(&changed), payload.signed(bytes)].iter().flatten() {
            opens(signed);
        }
    }
    opens(bytes)
}

fn opens(frame: &[u8]) -> bool {
    let mut opened_as = 0;
    for payload in PAYLOADS.iter() {
        if (payload.opens)(frame) {
            let hpke_key_id = LOCAL_KEYS.hpke.id();
            assert_eq!(ShipmentHeader::parse(frame), Ok(ShipmentHeader { hpke_key_id }));
            assert_eq!(frame, payload.sealed);
            opened_as += 1;
        }
    }
    assert!(opened_as <= 1, "a frame decrypts as two payload types");
    opened_as > 0
}

fn opens_as_material(frame: &[u8]) -> bool {
    let signer = PEER_KEYS.signing.verifying_key();
    let opened = decrypt_material(frame, &place(), &LOCAL_KEYS.hpke, &signer);
    opened.is_ok_and(|material| material.bytes() == MATERIAL)
}

fn opens_as_commitment(frame: &[u8]) -> bool {
    let signer = PEER_KEYS.signing.verifying_key();
    let opened = decrypt_commitment(frame, &place(), &LOCAL_KEYS.hpke, &signer);
    opened.is_ok_and(|commitment| *commitment.as_bytes() == COMMITMENT)
}

impl Payload {
    /// Re-signs a frame with the sender's key. Returns `None` if the frame is too short.
    fn signed(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let (body, _) = frame.split_last_chunk::<SIGNATURE_BYTES>()?;
        let (_, sealed) = body.split_at_checked(HEADER_BYTES)?;
        let (enc, ct) = sealed.split_at_checked(ENC_BYTES)?;
        let signed = Fields::new(self.signature_label)
            .bytes(enc)
            .bytes(ct)
            .bytes(self.info().as_bytes());
        let signature = PEER_KEYS.signing.sign(&signed).expect("a region signs");
        Some([body, &signature.0].concat())
    }

    /// The HPKE info for a frame addressed to [`place`], as `kms_crypto::region` documents it.
    fn info(&self) -> Fields {
        let place = place();
        Fields::new(self.info_label)
            .bytes(&[0x64, 0x7a, 0, 1, 0, 2])
            .text(place.cluster)
            .region(&place.source.region)
            .incarnation(&place.source.incarnation)
            .region(&place.destination.region)
            .incarnation(&place.destination.incarnation)
            .number(LOCAL_KEYS.hpke.id())
            .account(&place.name.account)
            .key_id(&place.name.key_id)
            .material_id(&place.name.material_id)
            .text(place.spec.as_str())
            .epoch(place.epoch)
            .number(place.revision)
    }
}

fn place() -> ShipmentContext<'static> {
    let key = multi_region_key(0x15);
    ShipmentContext {
        cluster: CLUSTER,
        source: &PEER_KEYS.owner,
        destination: &LOCAL_KEYS.owner,
        name: MaterialName {
            account: key.account,
            key_id: key.key_id,
            material_id: MaterialId([0x15; 32]),
        },
        spec: KeySpec::SymmetricDefault,
        epoch: &EPOCH,
        revision: 9,
    }
}

/// One frame with key material and one with a commitment.
pub fn seeds() -> Vec<Seed> {
    let [material, commitment] = &*PAYLOADS;
    vec![
        Seed::new("symmetric", material.sealed.as_slice()),
        Seed::new("commitment", commitment.sealed.as_slice()),
    ]
}

#[cfg(test)]
mod tests {
    use super::PAYLOADS;

    /// Otherwise every forged frame would fail the signature check and never reach decryption.
    #[test]
    fn test_signature_equals_production_signature() {
        for payload in PAYLOADS.iter() {
            assert_eq!(payload.signed(&payload.sealed).as_ref(), Some(&payload.sealed));
        }
    }
}
