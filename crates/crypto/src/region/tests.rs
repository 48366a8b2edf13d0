//! Tests of frames between regions. A frame must be rejected if it has the wrong sender, destination or
//! epoch, or if its material does not match its name, even when a compromised region signed it.

mod published_keys;

use super::shipment::{PayloadKind, signed_fields};
use super::{
    HpkeKeyPair, RegionIncarnation, RegionSigningKey, ShipmentContext, ShipmentHeader, Signature,
    decrypt_commitment, decrypt_material, encrypt_commitment, encrypt_material,
};
use crate::error::{CryptoError, Fault};
use crate::fields::Fields;
use crate::material::{KeyMaterial, MaterialCommitment, MaterialName};
use crate::secret::SecretBytes;
use crate::testing::test_rng;
use ed25519_dalek::Signer;
use kms_domain::vocabulary::{Epoch, Incarnation, KeyId, KeySpec, MaterialId};

fn region_incarnation(name: &str, incarnation: u8) -> RegionIncarnation {
    RegionIncarnation {
        region: name.parse().expect("a region"),
        incarnation: Incarnation([incarnation; 16]),
    }
}

fn epoch(counter: u64) -> Epoch {
    Epoch {
        counter,
        region: "us-east-1".parse().expect("a region"),
        incarnation: Incarnation([1; 16]),
    }
}

struct Fixture {
    source: RegionIncarnation,
    destination: RegionIncarnation,
    epoch: Epoch,
    material: KeyMaterial,
    source_key: RegionSigningKey,
    recipient: HpkeKeyPair,
}

impl Fixture {
    fn new() -> Self {
        let rng = &mut test_rng();
        Self {
            source: region_incarnation("us-east-1", 1),
            destination: region_incarnation("eu-west-1", 2),
            epoch: epoch(3),
            material: KeyMaterial::generate(KeySpec::SymmetricDefault, rng).expect("generates"),
            source_key: RegionSigningKey::generate(rng).expect("generates"),
            recipient: HpkeKeyPair::generate(5, rng).expect("generates"),
        }
    }

    fn context(&self) -> ShipmentContext<'_> {
        ShipmentContext {
            cluster: "concord",
            source: &self.source,
            destination: &self.destination,
            name: MaterialName {
                account: "111122223333".parse().expect("an account"),
                key_id: KeyId::multi_region([0x11; 16]),
                material_id: MaterialId([0x22; 32]),
            },
            spec: KeySpec::SymmetricDefault,
            epoch: &self.epoch,
            revision: 9,
        }
    }

    fn encrypted(&self) -> Vec<u8> {
        let (recipient, rng) = (self.recipient.public(), &mut test_rng());
        encrypt_material(&self.material, &self.context(), recipient, &self.source_key, rng).expect("encrypts")
    }

    fn decrypt(&self, context: &ShipmentContext<'_>, frame: &[u8]) -> Result<KeyMaterial, CryptoError> {
        decrypt_material(frame, context, &self.recipient, &self.source_key.verifying_key())
    }

    fn commitment(&self) -> MaterialCommitment {
        self.material.commitment(&self.context().name)
    }

    fn encrypted_commitment(&self) -> Vec<u8> {
        let (recipient, rng) = (self.recipient.public(), &mut test_rng());
        encrypt_commitment(
            &self.commitment(),
            &self.context(),
            recipient,
            &self.source_key,
            rng,
        )
        .expect("encrypts")
    }

    fn decrypt_commitment(
        &self,
        context: &ShipmentContext<'_>,
        frame: &[u8],
    ) -> Result<[u8; 32], CryptoError> {
        decrypt_commitment(frame, context, &self.recipient, &self.source_key.verifying_key())
            .map(|commitment| *commitment.as_bytes())
    }

    /// Re-signs a frame's `enc` and `ct` for `context`, as a compromised sender could.
    fn signed_again(&self, kind: PayloadKind, frame: &[u8], context: &ShipmentContext<'_>) -> Vec<u8> {
        let info = context.info(kind, self.recipient.id());
        let body = &frame[15..frame.len() - Signature::BYTES];
        let signature = self
            .source_key
            .sign(&signed_fields(kind, &body[..1_120], &body[1_120..], &info));
        [&frame[..15], body, &signature.expect("signs").0].concat()
    }
}

#[test]
fn material_round_trips_with_1136_bytes_of_hpke_overhead() {
    let f = Fixture::new();
    let frame = f.encrypted();
    assert_eq!(frame.len(), 15 + 1_136 + 32 + 32 + 64);
    assert_eq!(frame[..7], [1, 0x64, 0x7a, 0, 1, 0, 2]);
    assert_eq!(
        ShipmentHeader::parse(&frame).map(|header| header.hpke_key_id),
        Ok(5)
    );
    let decrypted = f.decrypt(&f.context(), &frame).expect("decrypts");
    assert_eq!(decrypted.bytes(), f.material.bytes());
}

/// Each case runs twice: once replayed unchanged, and once re-signed by the sender for the wrong context.
#[test]
fn shipment_for_another_context_fails_even_if_re_signed() {
    let f = Fixture::new();
    let (frame, commitment) = (f.encrypted(), f.encrypted_commitment());
    let context = f.context();
    let (other_region, other_incarnation) = (
        region_incarnation("ap-southeast-1", 2),
        region_incarnation("eu-west-1", 3),
    );
    let (old_epoch, other_source) = (epoch(2), region_incarnation("us-east-1", 9));
    let renamed = |change: fn(&mut MaterialName)| {
        let mut name = context.name;
        change(&mut name);
        ShipmentContext { name, ..context }
    };
    let others = [
        ShipmentContext {
            cluster: "other",
            ..context
        },
        ShipmentContext {
            source: &other_source,
            ..context
        },
        ShipmentContext {
            destination: &other_region,
            ..context
        },
        ShipmentContext {
            destination: &other_incarnation,
            ..context
        },
        renamed(|name| name.account = "111122223334".parse().expect("an account")),
        renamed(|name| name.key_id = KeyId::multi_region([0x12; 16])),
        renamed(|name| name.material_id = MaterialId([0x23; 32])),
        ShipmentContext {
            spec: KeySpec::Hmac256,
            ..context
        },
        ShipmentContext {
            epoch: &old_epoch,
            ..context
        },
        ShipmentContext {
            revision: 8,
            ..context
        },
    ];
    for other in others {
        assert_eq!(
            f.decrypt(&other, &frame).err(),
            Some(CryptoError::PeerSignature),
            "{other:?}"
        );
        let forged = f.signed_again(PayloadKind::Material, &frame, &other);
        assert_eq!(
            f.decrypt(&other, &forged).err(),
            Some(CryptoError::PeerFrame),
            "{other:?}"
        );
        let decrypted = f.decrypt_commitment(&other, &commitment);
        assert_eq!(decrypted, Err(CryptoError::PeerSignature), "{other:?}");
        let forged = f.signed_again(PayloadKind::Commitment, &commitment, &other);
        let decrypted = f.decrypt_commitment(&other, &forged);
        assert_eq!(decrypted, Err(CryptoError::PeerFrame), "{other:?}");
    }
    let again = f.signed_again(PayloadKind::Material, &frame, &context);
    assert!(f.decrypt(&context, &again).is_ok());
    let again = f.signed_again(PayloadKind::Commitment, &commitment, &context);
    assert!(f.decrypt_commitment(&context, &again).is_ok());
}

#[test]
fn commitment_round_trips_without_material() {
    let f = Fixture::new();
    let frame = f.encrypted_commitment();
    assert_eq!(frame.len(), 15 + 1_136 + 32 + 64);
    assert_eq!(
        ShipmentHeader::parse(&frame).map(|header| header.hpke_key_id),
        Ok(5)
    );
    let decrypted = f.decrypt_commitment(&f.context(), &frame);
    assert_eq!(decrypted, Ok(*f.commitment().as_bytes()));
}

/// Tries three attacks: replaying a frame, re-signing it as the other kind, and encrypting the other kind's
/// payload.
#[test]
fn material_and_commitment_frames_are_not_interchangeable() {
    let f = Fixture::new();
    let context = f.context();
    let (material, commitment) = (f.encrypted(), f.encrypted_commitment());
    let decrypted = f.decrypt_commitment(&context, &material);
    assert_eq!(decrypted, Err(CryptoError::PeerSignature));
    let decrypted = f.decrypt(&context, &commitment).err();
    assert_eq!(decrypted, Some(CryptoError::PeerSignature));

    let forged = f.signed_again(PayloadKind::Commitment, &material, &context);
    assert_eq!(
        f.decrypt_commitment(&context, &forged),
        Err(CryptoError::PeerFrame)
    );
    let forged = f.signed_again(PayloadKind::Material, &commitment, &context);
    assert_eq!(f.decrypt(&context, &forged).err(), Some(CryptoError::PeerFrame));

    let encrypted = |kind, body| {
        let (recipient, rng) = (f.recipient.public(), &mut test_rng());
        super::shipment::encrypt(kind, body, &context, recipient, &f.source_key, rng).expect("encrypts")
    };
    let both = super::shipment::committed(&f.commitment(), &f.material);
    let forged = encrypted(PayloadKind::Commitment, both);
    assert_eq!(
        f.decrypt_commitment(&context, &forged),
        Err(CryptoError::PeerFrame)
    );
    let alone = SecretBytes::copy_of(f.commitment().as_bytes());
    let forged = encrypted(PayloadKind::Material, alone);
    assert_eq!(f.decrypt(&context, &forged).err(), Some(CryptoError::PeerFrame));
}

#[test]
fn altered_or_truncated_commitment_frame_is_rejected() {
    let f = Fixture::new();
    let frame = f.encrypted_commitment();
    let refused = |frame: &[u8]| {
        matches!(
            f.decrypt_commitment(&f.context(), frame),
            Err(CryptoError::PeerFrame | CryptoError::PeerSignature)
        )
    };
    for at in 0..frame.len() {
        let mut changed = frame.clone();
        changed[at] ^= 1 << (at % 8);
        assert!(refused(&changed), "byte {at}");
        assert!(refused(&frame[..at]), "length {at}");
    }
    assert!(refused(&[frame, vec![0]].concat()));
}

#[test]
fn shipment_signed_by_another_region_is_rejected() {
    let f = Fixture::new();
    let stranger = RegionSigningKey::from_private_bytes(&SecretBytes::copy_of(&[8; 32])).expect("a key");
    let frame = f.encrypted();
    let error = decrypt_material(&frame, &f.context(), &f.recipient, &stranger.verifying_key()).err();
    assert_eq!(error, Some(CryptoError::PeerSignature));
    assert_eq!(CryptoError::PeerSignature.fault(), Fault::Peer);
}

#[test]
fn shipment_for_another_key_pair_is_rejected() {
    let f = Fixture::new();
    let frame = f.encrypted();
    let verifying = f.source_key.verifying_key();
    for id in [5, 6] {
        let other = HpkeKeyPair::from_private_bytes(id, &SecretBytes::copy_of(&[8; 32]));
        let error = decrypt_material(&frame, &f.context(), &other.expect("a pair"), &verifying).err();
        assert_eq!(error, Some(CryptoError::PeerFrame));
    }
}

#[test]
fn altered_or_truncated_shipment_is_rejected() {
    let f = Fixture::new();
    let frame = f.encrypted();
    for at in 0..frame.len() {
        let mut changed = frame.clone();
        changed[at] ^= 1 << (at % 8);
        let error = f.decrypt(&f.context(), &changed).err().expect("refused");
        assert!(
            matches!(error, CryptoError::PeerFrame | CryptoError::PeerSignature),
            "byte {at}: {error}"
        );
    }
    for length in 0..frame.len() {
        let error = f.decrypt(&f.context(), &frame[..length]).err().expect("refused");
        assert!(
            matches!(error, CryptoError::PeerFrame | CryptoError::PeerSignature),
            "length {length}: {error}"
        );
    }
    assert!(f.decrypt(&f.context(), &[frame, vec![0]].concat()).is_err());
}

/// The sender encrypts different material next to the commitment of the real material.
#[test]
fn material_that_mismatches_its_commitment_is_rejected() {
    let f = Fixture::new();
    let context = f.context();
    let other = KeyMaterial::from_bytes(KeySpec::SymmetricDefault, &SecretBytes::copy_of(&[6; 32]));
    let other = other.expect("32 bytes");
    assert_ne!(other.bytes(), f.material.bytes());
    let commitment = f.material.commitment(&context.name);
    let frame = super::shipment::encrypt(
        PayloadKind::Material,
        super::shipment::committed(&commitment, &other),
        &context,
        f.recipient.public(),
        &f.source_key,
        &mut test_rng(),
    );
    let error = f.decrypt(&context, &frame.expect("encrypts")).err();
    assert_eq!(error, Some(CryptoError::PeerCommitment));
}

#[test]
fn commitment_matches_only_the_same_bytes_and_name() {
    let f = Fixture::new();
    let name = f.context().name;
    let commitment = f.material.commitment(&name);
    let again = KeyMaterial::from_bytes(
        KeySpec::SymmetricDefault,
        &SecretBytes::copy_of(f.material.bytes()),
    );
    assert!(commitment.ct_eq(&again.expect("32 bytes").commitment(&name)));
    let others = [
        MaterialName {
            account: "111122223334".parse().expect("an account"),
            ..name
        },
        MaterialName {
            key_id: KeyId::multi_region([0x12; 16]),
            ..name
        },
        MaterialName {
            material_id: MaterialId([0x23; 32]),
            ..name
        },
    ];
    for other in others {
        assert!(!commitment.ct_eq(&f.material.commitment(&other)), "{other:?}");
    }
}

#[test]
fn private_keys_round_trip_through_bytes() {
    let f = Fixture::new();
    let bytes = SecretBytes::copy_of(f.recipient.private_bytes());
    let restored = HpkeKeyPair::from_private_bytes(5, &bytes).expect("a pair");
    assert_eq!(restored.public(), f.recipient.public());
    assert!(
        decrypt_material(
            &f.encrypted(),
            &f.context(),
            &restored,
            &f.source_key.verifying_key()
        )
        .is_ok()
    );
    let bytes = SecretBytes::copy_of(f.source_key.private_bytes());
    let restored = RegionSigningKey::from_private_bytes(&bytes).expect("a key");
    assert_eq!(restored.verifying_key(), f.source_key.verifying_key());
    for wrong in [SecretBytes::copy_of(&[0; 31]), SecretBytes::copy_of(&[0; 33])] {
        assert!(HpkeKeyPair::from_private_bytes(1, &wrong).is_err());
        assert!(RegionSigningKey::from_private_bytes(&wrong).is_err());
    }
}

#[test]
fn signature_is_bound_to_its_label_and_fields() {
    let key = RegionSigningKey::generate(&mut test_rng()).expect("generates");
    let fields = Fields::new("concord.kms/hand-over/v1").number(1).text("x");
    let signature = key.sign(&fields).expect("signs");
    assert_eq!(key.verifying_key().verify(&fields, &signature), Ok(()));
    for other in [
        Fields::new("concord.kms/record/v1").number(1).text("x"),
        Fields::new("concord.kms/hand-over/v1").number(2).text("x"),
        Fields::new("concord.kms/hand-over/v1")
            .number(1)
            .text("x")
            .text(""),
    ] {
        assert_eq!(
            key.verifying_key().verify(&other, &signature),
            Err(CryptoError::PeerSignature)
        );
    }
    let mut changed = signature;
    changed.0[0] ^= 1;
    assert_eq!(
        key.verifying_key().verify(&fields, &changed),
        Err(CryptoError::PeerSignature)
    );
}

#[test]
fn region_signatures_match_ed25519_dalek() {
    let key = RegionSigningKey::generate(&mut test_rng()).expect("generates");
    let seed = key.private_bytes().try_into().expect("32 bytes");
    let other = ed25519_dalek::SigningKey::from_bytes(seed);
    assert_eq!(other.verifying_key().as_bytes(), key.verifying_key().as_bytes());
    let fields = Fields::new("concord.kms/record/v1").number(1);
    let signature = key.sign(&fields).expect("signs");
    assert_eq!(other.sign(fields.as_bytes()).to_bytes(), signature.0);
    assert!(other.verify(fields.as_bytes(), &signature.0.into()).is_ok());
}
