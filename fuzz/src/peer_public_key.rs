//! Fuzzes the parser of the DER public keys that callers pass to DeriveSharedSecret.

use crate::Seed;
use crate::keys::imported;
use kms_crypto::key_agreement::derive_shared_secret;
use kms_crypto::{CryptoError, KeyMaterial};
use kms_domain::vocabulary::KeySpec;
use std::sync::LazyLock;

const SPECS: [KeySpec; 3] = [KeySpec::EccNistP256, KeySpec::EccNistP384, KeySpec::EccNistP521];
const SECRET_BYTES: [usize; 3] = [32, 48, 66];

static KEYS: LazyLock<[KeyMaterial; 3]> = LazyLock::new(|| SPECS.map(imported));

/// Checks that a public key is accepted on at most one curve, and yields a deterministic secret of that
/// curve's length.
pub fn peer_public_key(bytes: &[u8]) -> bool {
    let mut accepted_curves = 0;
    for (key, secret_bytes) in KEYS.iter().zip(SECRET_BYTES) {
        match derive_shared_secret(key, bytes) {
            Ok(secret) => {
                assert_eq!(secret.len(), secret_bytes);
                assert!(derive_shared_secret(key, bytes).is_ok_and(|again| again.ct_eq(&secret)));
                accepted_curves += 1;
            }
            Err(error) => assert!(matches!(error, CryptoError::PublicKey(_)), "{error}"),
        }
    }
    assert!(accepted_curves <= 1, "a point lies on two curves");
    accepted_curves > 0
}

/// One public key per curve.
pub fn seeds() -> Vec<Seed> {
    let public_key = |key: &KeyMaterial| key.public_key_der().map(<[u8]>::to_vec);
    KEYS.iter()
        .map(|key| {
            Seed::new(
                key.spec().as_str(),
                public_key(key).expect("the key is asymmetric"),
            )
        })
        .collect()
}
