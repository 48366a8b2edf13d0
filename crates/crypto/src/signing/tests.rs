//! Signature tests for every key spec except RSA, which has its own.

use super::{sign, verify};
use crate::SecretBytes;
use crate::error::CryptoError;
use crate::material::KeyMaterial;
use crate::testing::{bits_to_flip, from_hex, mu_of, test_rng};
use aws_lc_rs::digest;
use kms_domain::vocabulary::{KeySpec, KeyUsage, MessageType, SigningAlgorithm};

const MESSAGE: &[u8] = b"a message";

const SPECS: [KeySpec; 8] = [
    KeySpec::EccNistP256,
    KeySpec::EccNistP384,
    KeySpec::EccNistP521,
    KeySpec::EccSecgP256k1,
    KeySpec::EccNistEdwards25519,
    KeySpec::MlDsa44,
    KeySpec::MlDsa65,
    KeySpec::MlDsa87,
];

const MESSAGE_TYPES: [MessageType; 4] = [
    MessageType::Raw,
    MessageType::Digest,
    MessageType::ExternalMu,
    MessageType::PreHash,
];

fn material(spec: KeySpec) -> KeyMaterial {
    KeyMaterial::generate(spec, &mut test_rng()).expect("generates")
}

/// Returns [`MESSAGE`] in the form that `message_type` requires.
fn message(material: &KeyMaterial, algorithm: SigningAlgorithm, message_type: MessageType) -> Vec<u8> {
    match (message_type, algorithm.digest_bytes()) {
        (MessageType::Raw, _) => MESSAGE.to_vec(),
        (MessageType::Digest, Some(32)) => digest::digest(&digest::SHA256, MESSAGE).as_ref().to_vec(),
        (MessageType::Digest, Some(48)) => digest::digest(&digest::SHA384, MESSAGE).as_ref().to_vec(),
        (MessageType::Digest | MessageType::PreHash, _) => {
            digest::digest(&digest::SHA512, MESSAGE).as_ref().to_vec()
        }
        (MessageType::ExternalMu, _) => {
            let header_bytes = 22;
            let der = material.public_key_der().expect("a public key");
            mu_of(material.spec(), &der[header_bytes..], MESSAGE)
        }
    }
}

/// Returns every combination of algorithm and message type that a spec supports.
fn ways_to_sign(spec: KeySpec) -> Vec<(SigningAlgorithm, MessageType)> {
    let algorithms = spec.signing_algorithms(KeyUsage::SignVerify).iter();
    let pairs = algorithms.flat_map(|algorithm| MESSAGE_TYPES.map(|message_type| (*algorithm, message_type)));
    pairs
        .filter(|(algorithm, message_type)| algorithm.takes(*message_type))
        .collect()
}

#[test]
fn signature_verifies_only_under_its_own_key() {
    let mut ways = 0;
    for spec in SPECS {
        let rng = &mut test_rng();
        let material = KeyMaterial::generate(spec, rng).expect("generates");
        let other = KeyMaterial::generate(spec, rng).expect("generates");
        for (algorithm, message_type) in ways_to_sign(spec) {
            ways += 1;
            let message = message(&material, algorithm, message_type);
            let signature = sign(&material, algorithm, message_type, &message, rng).expect("signs");
            let stored = KeyMaterial::from_slice(spec, material.bytes()).expect("reads");
            for key in [&material, &stored] {
                assert_eq!(verify(key, algorithm, message_type, &message, &signature), Ok(()));
            }
            assert_eq!(
                verify(&other, algorithm, message_type, &message, &signature),
                Err(CryptoError::InvalidSignature)
            );
        }
    }
    assert_eq!(ways, 4 * 2 + 4 + 3 * 2);
}

/// The DIGEST form of Ed25519ph is the exception, because it is hashed twice.
#[test]
fn signature_verifies_for_every_form_of_its_message() {
    for spec in SPECS {
        let material = material(spec);
        let ways = ways_to_sign(spec);
        for (algorithm, signed) in &ways {
            let bytes = message(&material, *algorithm, *signed);
            let signature = sign(&material, *algorithm, *signed, &bytes, &mut test_rng()).expect("signs");
            for (other, verified) in &ways {
                let bytes = message(&material, *other, *verified);
                let result = verify(&material, *other, *verified, &bytes, &signature);
                let is_hashed_twice = |form: &MessageType| {
                    *algorithm == SigningAlgorithm::Ed25519PhSha512 && *form == MessageType::Digest
                };
                let expected = if algorithm == other && is_hashed_twice(signed) == is_hashed_twice(verified) {
                    Ok(())
                } else {
                    Err(CryptoError::InvalidSignature)
                };
                assert_eq!(result, expected, "{spec} {algorithm} {signed} {other} {verified}");
            }
        }
    }
}

#[test]
fn altered_truncated_or_extended_signature_is_rejected() {
    for spec in SPECS {
        let material = material(spec);
        for (algorithm, message_type) in ways_to_sign(spec) {
            // Verifying mu is slow and uses the same code for all parameter sets, so test only one.
            if message_type == MessageType::ExternalMu && spec != KeySpec::MlDsa44 {
                continue;
            }
            let message = message(&material, algorithm, message_type);
            let signature =
                sign(&material, algorithm, message_type, &message, &mut test_rng()).expect("signs");
            let refused = |signature: &[u8]| {
                assert_eq!(
                    verify(&material, algorithm, message_type, &message, signature),
                    Err(CryptoError::InvalidSignature)
                );
            };
            for bit in bits_to_flip(&signature) {
                let mut flipped = signature.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                refused(&flipped);
            }
            for length in 0..signature.len() {
                refused(&signature[..length]);
            }
            refused(&[signature.as_slice(), &[0]].concat());
        }
    }
}

#[test]
fn signature_is_rejected_for_an_altered_message() {
    for spec in SPECS {
        let material = material(spec);
        for (algorithm, message_type) in ways_to_sign(spec) {
            let message = message(&material, algorithm, message_type);
            let signature =
                sign(&material, algorithm, message_type, &message, &mut test_rng()).expect("signs");
            for bit in bits_to_flip(&message) {
                let mut flipped = message.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(
                    verify(&material, algorithm, message_type, &flipped, &signature),
                    Err(CryptoError::InvalidSignature)
                );
            }
        }
    }
}

/// Tries every algorithm with every message type, including on keys that cannot sign.
#[test]
fn unsupported_algorithm_or_message_type_is_rejected() {
    let without = [KeySpec::SymmetricDefault, KeySpec::Hmac256, KeySpec::MlKem512];
    for spec in SPECS.into_iter().chain(without) {
        let material = material(spec);
        let ways = ways_to_sign(spec);
        for algorithm in SigningAlgorithm::ALL {
            for message_type in MESSAGE_TYPES {
                if ways.contains(&(*algorithm, message_type)) {
                    continue;
                }
                let refused = CryptoError::WrongSpec(spec);
                let signed = sign(&material, *algorithm, message_type, MESSAGE, &mut test_rng());
                assert_eq!(signed.err(), Some(refused.clone()));
                let verified = verify(&material, *algorithm, message_type, MESSAGE, &[]);
                assert_eq!(verified, Err(refused));
            }
        }
    }
}

#[test]
fn wrong_digest_or_mu_length_error_names_the_algorithm() {
    for spec in SPECS {
        let material = material(spec);
        for (algorithm, message_type) in ways_to_sign(spec) {
            let (right, refused) = match message_type {
                MessageType::Raw => continue,
                MessageType::Digest | MessageType::PreHash => {
                    (algorithm.digest_bytes(), CryptoError::DigestLength(algorithm))
                }
                MessageType::ExternalMu => (Some(64), CryptoError::MuLength(algorithm)),
            };
            for length in (0..130).filter(|length| Some(*length) != right) {
                let message = vec![1; length];
                let signed = sign(&material, algorithm, message_type, &message, &mut test_rng());
                assert_eq!(signed.err(), Some(refused.clone()), "{length}");
                let verified = verify(&material, algorithm, message_type, &message, &[]);
                assert_eq!(verified, Err(refused.clone()), "{length}");
            }
        }
    }
    assert_eq!(
        CryptoError::DigestLength(SigningAlgorithm::EcdsaSha384).to_string(),
        "Digest is invalid length for algorithm ECDSA_SHA_384."
    );
}

/// RAW and PRE_HASH give the signature of RFC 8032, section 7.3. The signature for DIGEST was produced by
/// PyNaCl 1.6 (libsodium) with the same seed, and SHA-512("abc") as the message.
#[test]
fn ed25519ph_matches_the_vectors_for_every_message_type() {
    let seed = from_hex("833fe62409237b9d62ec77587520911e9a759cec1d19755b7da901b96dca3d42");
    let pkcs8 = [from_hex("302e020100300506032b657004220420"), seed].concat();
    let spec = KeySpec::EccNistEdwards25519;
    let material = KeyMaterial::import(spec, &SecretBytes::new(pkcs8.into())).expect("imports");
    let algorithm = SigningAlgorithm::Ed25519PhSha512;
    let digest = digest::digest(&digest::SHA512, b"abc");
    let standard = "98a70222f0b8121aa9d30f813d683f809e462b469c7ff87639499bb94e6dae41\
                    31f85042463c2a355a2003d062adf5aaa10b8c61e636062aaad11c2a26083406";
    let hashed_twice = "914dc6538ac512db8ffbdfbbf9c2fd2c1e5c915ff5d708751ad2d3a1425f0c9b\
                        fa3f1da6d93e5c7fc5b106b536f7263a3db68e4a285f30e4bd7e8b9f93d42f0e";
    for (message_type, message, expected) in [
        (MessageType::Raw, b"abc".as_slice(), standard),
        (MessageType::PreHash, digest.as_ref(), standard),
        (MessageType::Digest, digest.as_ref(), hashed_twice),
    ] {
        let signature = sign(&material, algorithm, message_type, message, &mut test_rng());
        assert_eq!(signature, Ok(from_hex(expected)), "{message_type}");
    }
}
