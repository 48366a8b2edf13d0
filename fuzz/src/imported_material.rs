//! Fuzzes the parsers of imported key material: fixed-length secrets and PKCS#8 private keys in DER.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use crate::keys::pkcs8;
use kms_crypto::{CryptoError, KeyMaterial, SecretBytes, signing};
use kms_domain::vocabulary::{KeySpec, KeyUsage, MessageType};

/// The key specs. The first byte of an input selects one.
const SPECS: [KeySpec; 13] = [
    KeySpec::SymmetricDefault,
    KeySpec::Rsa2048,
    KeySpec::Rsa3072,
    KeySpec::Rsa4096,
    KeySpec::EccNistP256,
    KeySpec::EccNistP384,
    KeySpec::EccNistP521,
    KeySpec::EccSecgP256k1,
    KeySpec::EccNistEdwards25519,
    KeySpec::Hmac224,
    KeySpec::Hmac256,
    KeySpec::Hmac384,
    KeySpec::Hmac512,
];

/// Parses the input both as newly imported and as stored material of the selected key spec. Checks that
/// accepted material is usable and has exactly one stored encoding.
pub fn imported_material(bytes: &[u8]) -> bool {
    let Some((spec, bytes)) = bytes.split_first() else {
        return false;
    };
    let Some(&spec) = SPECS.get(usize::from(*spec)) else {
        return false;
    };
    let bytes = SecretBytes::copy_of(bytes);
    if let Ok(loaded) = KeyMaterial::from_bytes(spec, &bytes) {
        assert_eq!(
            loaded.bytes(),
            bytes.expose(),
            "a key of {spec} has two stored encodings"
        );
    }
    match KeyMaterial::import(spec, &bytes) {
        Ok(imported) => {
            check_imported(&imported, spec);
            true
        }
        Err(error) => {
            assert!(matches!(error, CryptoError::ImportedMaterial(_)), "{error}");
            false
        }
    }
}

/// Checks that imported material can be stored, loaded and reimported unchanged, and that its signatures
/// verify.
fn check_imported(imported: &KeyMaterial, spec: KeySpec) {
    assert_eq!(imported.spec(), spec);
    let stored = SecretBytes::copy_of(imported.bytes());
    let loaded = KeyMaterial::from_bytes(spec, &stored).expect("the stored form of imported material loads");
    assert_eq!(loaded.public_key_der(), imported.public_key_der());
    let again = KeyMaterial::import(spec, &stored).expect("the stored form can be imported again");
    assert_eq!(again.bytes(), imported.bytes());
    let (kind, message) = (MessageType::Raw, b"message");
    let algorithms = spec.signing_algorithms(KeyUsage::SignVerify);
    if let Some(&algorithm) = algorithms.iter().find(|algorithm| algorithm.takes(kind)) {
        let signature = signing::sign(imported, algorithm, kind, message, &mut FixedRng(6));
        let signature = signature.expect("an imported key signs");
        assert_eq!(
            signing::verify(&loaded, algorithm, kind, message, &signature),
            Ok(())
        );
    }
}

/// One key per spec. Private keys are in the DER that OpenSSL writes.
pub fn seeds() -> Vec<Seed> {
    let numbered = (0u8..).zip(SPECS);
    numbered
        .map(|(number, spec)| Seed::new(spec.as_str(), [&[number], material(spec)].concat()))
        .collect()
}

fn material(spec: KeySpec) -> &'static [u8] {
    match spec {
        KeySpec::SymmetricDefault | KeySpec::Hmac256 => &[0x77; 32],
        KeySpec::Hmac224 => &[0x77; 28],
        KeySpec::Hmac384 => &[0x77; 48],
        KeySpec::Hmac512 => &[0x77; 64],
        other => pkcs8(other),
    }
}
