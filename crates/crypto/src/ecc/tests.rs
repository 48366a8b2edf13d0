//! Tests of importing and storing elliptic-curve keys. `signing` and `key_agreement` test their use.

use super::EccMaterial;
use super::curve::Curve;
use crate::error::CryptoError;
use crate::testing::{bits_to_flip, from_hex, test_rng};
use aws_lc_rs::signature::{EcdsaKeyPair, Ed25519KeyPair, KeyPair};
use kms_domain::vocabulary::KeySpec;
use pkcs8::der::asn1::{AnyRef, BitStringRef, OctetStringRef};
use pkcs8::der::{Encode, Tag};
use pkcs8::spki::AlgorithmIdentifier;
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};
use sec1::{EcParameters, EcPrivateKey};

const WEIERSTRASS: [KeySpec; 4] = [
    KeySpec::EccNistP256,
    KeySpec::EccNistP384,
    KeySpec::EccNistP521,
    KeySpec::EccSecgP256k1,
];

const ED25519: KeySpec = KeySpec::EccNistEdwards25519;
const ID_EC_PUBLIC_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const ID_ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");

/// The orders of the curves' base points (SP 800-186, SEC 2).
fn order(spec: KeySpec) -> Vec<u8> {
    from_hex(match spec {
        KeySpec::EccNistP256 => "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551",
        KeySpec::EccNistP384 => {
            "ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973"
        }
        KeySpec::EccNistP521 => {
            "01fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffa51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409"
        }
        _ => "fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141",
    })
}

fn generated(spec: KeySpec) -> EccMaterial {
    EccMaterial::generate(spec, &mut test_rng()).expect("generates")
}

fn import(spec: KeySpec, der: &[u8]) -> Result<EccMaterial, CryptoError> {
    EccMaterial::import(spec, der)
}

#[track_caller]
fn refusal(spec: KeySpec, der: &[u8]) -> &'static str {
    match import(spec, der).err() {
        Some(CryptoError::ImportedMaterial(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

/// The parts of a PKCS#8 private key, which tests combine freely.
struct Parts<'a> {
    algorithm: ObjectIdentifier,
    curve: AnyRef<'a>,
    scalar: &'a [u8],
    inner_curve: Option<ObjectIdentifier>,
    inner_point: Option<&'a [u8]>,
    outer_point: Option<&'a [u8]>,
}

impl Parts<'_> {
    fn to_der(&self) -> Vec<u8> {
        let key = EcPrivateKey {
            private_key: self.scalar,
            parameters: self.inner_curve.map(EcParameters::NamedCurve),
            public_key: self.inner_point,
        };
        let key = key.to_der().expect("DER");
        let mut info = PrivateKeyInfoRef::new(
            AlgorithmIdentifier {
                oid: self.algorithm,
                parameters: Some(self.curve),
            },
            OctetStringRef::new(&key).expect("short"),
        );
        info.public_key = self
            .outer_point
            .map(|point| BitStringRef::from_bytes(point).expect("short"));
        info.to_der().expect("DER")
    }
}

/// Returns a key with only the mandatory parts.
fn parts<'a>(curve: &'a Curve, scalar: &'a [u8]) -> Parts<'a> {
    Parts {
        algorithm: ID_EC_PUBLIC_KEY,
        curve: AnyRef::from(&curve.oid),
        scalar,
        inner_curve: None,
        inner_point: None,
        outer_point: None,
    }
}

/// Returns the curve, a scalar, and its public point in uncompressed and compressed form.
fn a_key(spec: KeySpec) -> (&'static Curve, Vec<u8>, Vec<u8>, Vec<u8>) {
    let curve = Curve::of(spec).expect("a curve");
    let mut scalar = vec![0x5a; curve.scalar_bytes];
    scalar[0] = 0;
    let material = EccMaterial::from_scalar(spec, &scalar).expect("a scalar");
    let der = material.public_key_der();
    let point = der[der.len() - 1 - 2 * curve.scalar_bytes..].to_vec();
    let form = 0x02 | (point[point.len() - 1] & 1);
    let compressed = [&[form], &point[1..1 + curve.scalar_bytes]].concat();
    (curve, scalar, point, compressed)
}

#[test]
fn all_encodings_of_a_key_import_to_the_same_bytes() {
    for spec in WEIERSTRASS {
        let (curve, scalar, point, compressed) = a_key(spec);
        let expected = import(spec, &parts(curve, &scalar).to_der()).expect("imports");
        let points = [None, Some(point.as_slice()), Some(compressed.as_slice())];
        for inner_curve in [None, Some(curve.oid)] {
            for inner_point in points {
                for outer_point in points {
                    let encoding = Parts {
                        inner_curve,
                        inner_point,
                        outer_point,
                        ..parts(curve, &scalar)
                    };
                    let material = import(spec, &encoding.to_der()).expect("imports");
                    assert_eq!(material.bytes(), expected.bytes());
                    assert_eq!(material.public_key_der(), expected.public_key_der());
                }
            }
        }
    }
}

/// This crate writes the stored encoding itself, so check that it is the standard one.
#[test]
fn stored_encoding_matches_aws_lc() {
    for spec in WEIERSTRASS {
        let (curve, scalar, point, _) = a_key(spec);
        let pair = EcdsaKeyPair::from_private_key_and_public_key(curve.signing, &scalar, &point);
        let theirs = pair.expect("a pair").to_pkcs8v1().expect("DER");
        let ours = EccMaterial::from_scalar(spec, &scalar).expect("a scalar");
        assert_eq!(ours.bytes(), theirs.as_ref());
    }
    let material = generated(ED25519);
    let pair = Ed25519KeyPair::from_pkcs8(material.bytes()).expect("a pair");
    assert_eq!(material.bytes(), pair.to_pkcs8v1().expect("DER").as_ref());
    assert!(material.public_key_der().ends_with(pair.public_key().as_ref()));
}

#[test]
fn generated_and_imported_keys_are_read_back() {
    for spec in WEIERSTRASS.into_iter().chain([ED25519]) {
        let material = generated(spec);
        assert_eq!(material.spec(), spec);
        for read in [
            EccMaterial::from_stored(spec, material.bytes()).expect("reads"),
            import(spec, material.bytes()).expect("imports"),
        ] {
            assert_eq!(read.bytes(), material.bytes());
            assert_eq!(read.public_key_der(), material.public_key_der());
        }
    }
}

#[test]
fn stored_key_in_a_non_canonical_encoding_is_rejected() {
    for spec in WEIERSTRASS {
        let (curve, scalar, ..) = a_key(spec);
        let shorter = parts(curve, &scalar).to_der();
        assert!(import(spec, &shorter).is_ok());
        assert_eq!(
            EccMaterial::from_stored(spec, &shorter).err(),
            Some(CryptoError::StoredFormat("the key is not in the stored encoding"))
        );
    }
}

/// Every byte is constrained by the DER structure, the curve, or the match between public and private key.
#[test]
fn altered_or_truncated_stored_key_is_rejected() {
    for spec in WEIERSTRASS {
        let bytes = generated(spec).bytes().to_vec();
        for bit in bits_to_flip(&bytes) {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(
                EccMaterial::from_stored(spec, &flipped).is_err(),
                "{spec} bit {bit}"
            );
            refusal(spec, &flipped);
        }
        for length in 0..bytes.len() {
            refusal(spec, &bytes[..length]);
        }
    }
}

#[test]
fn trailing_bytes_are_rejected_with_a_reason() {
    for spec in WEIERSTRASS.into_iter().chain([ED25519]) {
        let longer = [generated(spec).bytes(), &[0]].concat();
        assert_eq!(
            refusal(spec, &longer),
            "it is not a single DER-encoded PKCS#8 private key"
        );
    }
    let (curve, scalar, ..) = a_key(KeySpec::EccNistP256);
    let key = EcPrivateKey {
        private_key: &scalar,
        parameters: None,
        public_key: None,
    };
    let longer = [key.to_der().expect("DER").as_slice(), &[0x05, 0x00]].concat();
    let algorithm = AlgorithmIdentifier {
        oid: ID_EC_PUBLIC_KEY,
        parameters: Some(AnyRef::from(&curve.oid)),
    };
    let info = PrivateKeyInfoRef::new(algorithm, OctetStringRef::new(&longer).expect("short"));
    assert_eq!(
        refusal(KeySpec::EccNistP256, &info.to_der().expect("DER")),
        "its private key is not a DER-encoded ECPrivateKey"
    );
}

#[test]
fn scalar_must_be_between_one_and_the_order_minus_one() {
    for spec in WEIERSTRASS {
        let curve = Curve::of(spec).expect("a curve");
        let refused = |scalar: &[u8]| refusal(spec, &parts(curve, scalar).to_der());
        let accepted = |scalar: &[u8]| import(spec, &parts(curve, scalar).to_der()).is_ok();
        let order = order(spec);
        let zero = vec![0; curve.scalar_bytes];
        let (mut one, mut last, mut beyond) = (zero.clone(), order.clone(), order.clone());
        one[curve.scalar_bytes - 1] = 1;
        last[curve.scalar_bytes - 1] -= 1;
        beyond[curve.scalar_bytes - 1] += 1;
        assert!(accepted(&one));
        assert!(accepted(&last));
        assert_eq!(refused(&zero), "its private key is zero");
        let too_large = "its private key is not less than the curve's order";
        assert_eq!(refused(&order), too_large);
        assert_eq!(refused(&beyond), too_large);
        assert_eq!(refused(&vec![0xff; curve.scalar_bytes]), too_large);
        let another_length = "its private key does not have the length of the curve's order";
        assert_eq!(refused(&one[1..]), another_length);
        assert_eq!(refused(&[&[0], one.as_slice()].concat()), another_length);
        assert_eq!(refused(&[]), another_length);
    }
}

#[test]
fn wrong_curve_or_algorithm_is_rejected_with_a_reason() {
    let another_curve = "the key is on a different curve";
    let another_algorithm = "the key is for a different algorithm";
    for spec in WEIERSTRASS {
        for other in WEIERSTRASS.into_iter().filter(|other| *other != spec) {
            assert_eq!(
                refusal(spec, generated(other).bytes()),
                another_curve,
                "{spec} {other}"
            );
        }
        assert_eq!(refusal(spec, generated(ED25519).bytes()), another_algorithm);
        assert_eq!(refusal(ED25519, generated(spec).bytes()), another_algorithm);

        let (curve, scalar, ..) = a_key(spec);
        let other = Curve::of(if spec == KeySpec::EccNistP256 {
            KeySpec::EccNistP384
        } else {
            KeySpec::EccNistP256
        });
        let contradiction = Parts {
            inner_curve: Some(other.expect("a curve").oid),
            ..parts(curve, &scalar)
        };
        assert_eq!(refusal(spec, &contradiction.to_der()), another_curve);
        let described = Parts {
            curve: AnyRef::new(Tag::Sequence, &[0x02, 0x01, 0x01]).expect("short"),
            ..parts(curve, &scalar)
        };
        assert_eq!(
            refusal(spec, &described.to_der()),
            "its curve is not named by an object identifier"
        );
    }
}

#[test]
fn invalid_or_mismatched_public_key_is_rejected() {
    for spec in WEIERSTRASS {
        let (curve, scalar, point, _) = a_key(spec);
        let other = generated(spec);
        let other = &other.public_key_der()[other.public_key_der().len() - point.len()..];
        let mut off_curve = point.clone();
        off_curve[curve.scalar_bytes] ^= 1;
        let mut hybrid = point.clone();
        hybrid[0] = 0x06 | (point[point.len() - 1] & 1);
        let no_point = "its public key is not a compressed or uncompressed point";
        for (given, reason) in [
            (off_curve.as_slice(), "its public key is not a point on the curve"),
            (other, "the public key does not belong to the private key"),
            (hybrid.as_slice(), no_point),
            (&[0x00], no_point),
            (&[], no_point),
            (&point[..point.len() - 1], no_point),
        ] {
            let inner = Parts {
                inner_point: Some(given),
                ..parts(curve, &scalar)
            };
            let outer = Parts {
                outer_point: Some(given),
                ..parts(curve, &scalar)
            };
            assert_eq!(refusal(spec, &inner.to_der()), reason);
            assert_eq!(refusal(spec, &outer.to_der()), reason);
        }
    }
}

/// Builds an Ed25519 PKCS#8 key with optional parameters and public key.
fn ed25519_der(private_key: &[u8], parameters: Option<AnyRef<'_>>, public_key: Option<&[u8]>) -> Vec<u8> {
    let algorithm = AlgorithmIdentifier {
        oid: ID_ED25519,
        parameters,
    };
    let mut info = PrivateKeyInfoRef::new(algorithm, OctetStringRef::new(private_key).expect("short"));
    info.public_key = public_key.map(|key| BitStringRef::from_bytes(key).expect("short"));
    info.to_der().expect("DER")
}

#[test]
fn ed25519_key_imports_with_or_without_its_public_key() {
    let material = generated(ED25519);
    let public_key = material.public_key_der()[12..].to_vec();
    let private_key = material.bytes()[14..].to_vec();
    for given in [None, Some(public_key.as_slice())] {
        let imported = import(ED25519, &ed25519_der(&private_key, None, given)).expect("imports");
        assert_eq!(imported.bytes(), material.bytes());
        assert_eq!(imported.public_key_der(), material.public_key_der());
    }
    let mut other = public_key;
    other[0] ^= 1;
    for public_key in [other.as_slice(), &other[1..], &[]] {
        assert_eq!(
            refusal(ED25519, &ed25519_der(&private_key, None, Some(public_key))),
            "the public key does not belong to the private key"
        );
    }
    assert_eq!(
        refusal(ED25519, &ed25519_der(&private_key, Some(AnyRef::NULL), None)),
        "an Ed25519 key must not have parameters"
    );
}

#[test]
fn malformed_ed25519_key_is_rejected_with_a_reason() {
    let not_wrapped = ed25519_der(&[7; 32], None, None);
    assert_eq!(
        refusal(ED25519, &not_wrapped),
        "its private key is not a DER-encoded CurvePrivateKey"
    );
    for length in [0, 31, 33, 57, 64] {
        let seed = [&[0x04, length], vec![7; usize::from(length)].as_slice()].concat();
        assert_eq!(
            refusal(ED25519, &ed25519_der(&seed, None, None)),
            "an Ed25519 private key must be 32 bytes"
        );
    }
    let bytes = generated(ED25519).bytes().to_vec();
    for length in 0..bytes.len() {
        refusal(ED25519, &bytes[..length]);
        assert!(EccMaterial::from_stored(ED25519, &bytes[..length]).is_err());
    }
}

#[test]
fn import_never_panics_on_arbitrary_bytes() {
    use proptest::prelude::any;
    use proptest::test_runner::{Config, TestRunner};
    let mut runner = TestRunner::new_with_rng(
        Config::with_cases(2_000),
        proptest::test_runner::TestRng::deterministic_rng(proptest::test_runner::RngAlgorithm::ChaCha),
    );
    let bytes = proptest::collection::vec(any::<u8>(), 0..200);
    runner
        .run(&bytes, |bytes| {
            let _ = import(KeySpec::EccNistP256, &bytes);
            let _ = import(ED25519, &bytes);
            Ok(())
        })
        .expect("no panic");
}
