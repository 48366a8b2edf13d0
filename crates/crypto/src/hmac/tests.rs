//! Tests of HMAC keys.

use super::{HmacMaterial, key_bytes};
use crate::SecretBytes;
use crate::error::CryptoError;
use crate::mac;
use crate::material::KeyMaterial;
use crate::testing::test_rng;
use ::hmac::{Hmac, KeyInit, Mac};
use kms_domain::vocabulary::{KeySpec, MacAlgorithm};
use proptest::prelude::{any, prop_assert_eq, proptest};

const SPECS: [(KeySpec, MacAlgorithm); 4] = [
    (KeySpec::Hmac224, MacAlgorithm::HmacSha224),
    (KeySpec::Hmac256, MacAlgorithm::HmacSha256),
    (KeySpec::Hmac384, MacAlgorithm::HmacSha384),
    (KeySpec::Hmac512, MacAlgorithm::HmacSha512),
];

fn material(spec: KeySpec) -> KeyMaterial {
    KeyMaterial::generate(spec, &mut test_rng()).expect("generates")
}

#[test]
fn import_accepts_keys_from_digest_length_to_1024_bits() {
    for (spec, algorithm) in SPECS {
        let shortest = key_bytes(spec).expect("an HMAC spec");
        for length in 0..=130 {
            let bytes = vec![7; length];
            let imported = HmacMaterial::import(spec, &bytes);
            if !(shortest..=128).contains(&length) {
                let error = imported.err().expect("refused");
                assert!(
                    matches!(error, CryptoError::ImportedMaterial(text) if text.starts_with(spec.as_str()))
                );
                assert!(matches!(
                    HmacMaterial::from_stored(spec, &bytes).err(),
                    Some(CryptoError::StoredFormat(_))
                ));
                continue;
            }
            let imported = imported.expect("imports");
            assert_eq!(imported.bytes(), bytes);
            let stored = HmacMaterial::from_stored(spec, &bytes).expect("reads");
            let code = stored.generate_mac(algorithm, b"a message");
            assert_eq!(imported.verify_mac(algorithm, b"a message", &code), Ok(()));
        }
    }
}

#[test]
fn altered_truncated_or_extended_mac_is_rejected() {
    for (spec, algorithm) in SPECS {
        let material = material(spec);
        let generated = mac::generate(&material, algorithm, b"a message").expect("a code");
        assert_eq!(generated.len(), key_bytes(spec).expect("an HMAC spec"));
        assert_eq!(
            mac::verify(&material, algorithm, b"a message", &generated),
            Ok(())
        );
        let refused = |message: &[u8], code: &[u8]| {
            assert_eq!(
                mac::verify(&material, algorithm, message, code),
                Err(CryptoError::InvalidMac)
            );
        };
        for bit in 0..generated.len() * 8 {
            let mut flipped = generated.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            refused(b"a message", &flipped);
        }
        for length in 0..generated.len() {
            refused(b"a message", &generated[..length]);
        }
        refused(b"a message", &[generated.as_slice(), &[0]].concat());
        refused(b"another message", &generated);
    }
}

#[test]
fn key_supports_only_the_algorithm_of_its_spec() {
    for (spec, _) in SPECS {
        let material = material(spec);
        for (other, algorithm) in SPECS {
            let generated = mac::generate(&material, algorithm, b"");
            assert_eq!(generated.is_ok(), other == spec, "{spec} {algorithm}");
            if other != spec {
                assert_eq!(generated, Err(CryptoError::WrongSpec(spec)));
            }
        }
    }
    let symmetric = KeyMaterial::generate(KeySpec::SymmetricDefault, &mut test_rng()).expect("generates");
    assert_eq!(
        mac::generate(&symmetric, MacAlgorithm::HmacSha256, b""),
        Err(CryptoError::WrongSpec(KeySpec::SymmetricDefault))
    );
}

fn by_rustcrypto(algorithm: MacAlgorithm, key: &[u8], message: &[u8]) -> Vec<u8> {
    fn of<M: Mac + KeyInit>(key: &[u8], message: &[u8]) -> Vec<u8> {
        let mut mac = <M as KeyInit>::new_from_slice(key).expect("HMAC takes any key");
        mac.update(message);
        mac.finalize().into_bytes().to_vec()
    }
    match algorithm {
        MacAlgorithm::HmacSha224 => of::<Hmac<sha2::Sha224>>(key, message),
        MacAlgorithm::HmacSha256 => of::<Hmac<sha2::Sha256>>(key, message),
        MacAlgorithm::HmacSha384 => of::<Hmac<sha2::Sha384>>(key, message),
        MacAlgorithm::HmacSha512 => of::<Hmac<sha2::Sha512>>(key, message),
    }
}

proptest! {
    #[test]
    fn macs_match_rustcrypto(
        bytes in any::<[u8; 64]>(),
        message in proptest::collection::vec(any::<u8>(), 0..300),
    ) {
        for (spec, algorithm) in SPECS {
            let key = &bytes[..key_bytes(spec).expect("an HMAC spec")];
            let material = KeyMaterial::import(spec, &SecretBytes::copy_of(key)).expect("imports");
            let generated = mac::generate(&material, algorithm, &message).expect("a code");
            prop_assert_eq!(generated, by_rustcrypto(algorithm, key, &message));
        }
    }
}
