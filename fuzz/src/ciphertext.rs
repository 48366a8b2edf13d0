//! Fuzzes the decryption of symmetric ciphertexts.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use crate::inputs::mutate;
use kms_crypto::symmetric::{
    CIPHERTEXT_BYTES_MAX, CiphertextHeader, external, hsm, {self},
};
use kms_crypto::{KeyMaterial, MaterialName, SecretBytes};
use kms_domain::vocabulary::{EncryptionContext, KeyId, KeySpec, MaterialId};
use std::sync::LazyLock;

/// A valid ciphertext, its plaintext, and the name of the key material that encrypted it.
struct Sample {
    name: MaterialName,
    plaintext: Vec<u8>,
    ciphertext: Vec<u8>,
}

static MATERIAL: LazyLock<KeyMaterial> = LazyLock::new(|| {
    KeyMaterial::from_bytes(KeySpec::SymmetricDefault, &SecretBytes::copy_of(&[0x42; 32]))
        .expect("symmetric material is 32 bytes")
});

static SAMPLES: LazyLock<[Sample; 2]> = LazyLock::new(|| {
    [
        sample(KeyId::uuid([1; 16]), b"attack at dawn".to_vec()),
        sample(
            KeyId::multi_region([2; 16]),
            vec![0x2a; symmetric::PLAINTEXT_BYTES_MAX],
        ),
    ]
});

/// Decrypts the input as a ciphertext, and as a mutation of each valid one. Checks that only the original
/// ciphertexts decrypt, and only with their encryption context, and that ciphertexts of custom key stores are
/// reassembled from their parts unchanged.
pub fn ciphertext(bytes: &[u8]) -> bool {
    for sample in SAMPLES.iter() {
        let changed = mutate(&sample.ciphertext, bytes);
        assert_eq!(decrypts(&changed), is_sample(&changed));
    }
    let decrypts = decrypts(bytes);
    assert_eq!(decrypts, is_sample(bytes));
    decrypts
}

fn decrypts(ciphertext: &[u8]) -> bool {
    let Ok(header) = CiphertextHeader::parse(ciphertext) else {
        return false;
    };
    assert!(ciphertext.len() <= CIPHERTEXT_BYTES_MAX);
    let material = MATERIAL.as_symmetric().expect("symmetric material");
    let name = MaterialName {
        key_id: header.key_id,
        material_id: header.material_id,
        ..SAMPLES[0].name
    };
    if let Ok(parts) = hsm::parse(&name, ciphertext) {
        assert_eq!(hsm::assemble(&name, parts).as_deref(), Ok(ciphertext));
    }
    if let Ok(parts) = external::parse(&name, ciphertext) {
        assert_eq!(external::assemble(&name, parts).as_deref(), Ok(ciphertext));
    }
    let elsewhere = symmetric::decrypt(material, &name, &EncryptionContext::default(), ciphertext);
    assert!(
        elsewhere.is_err(),
        "a ciphertext decrypts without its encryption context"
    );
    match symmetric::decrypt(material, &name, &context(), ciphertext) {
        Ok(plaintext) => {
            assert!(
                SAMPLES
                    .iter()
                    .any(|sample| sample.plaintext == plaintext.expose())
            );
            true
        }
        Err(_) => false,
    }
}

fn is_sample(ciphertext: &[u8]) -> bool {
    SAMPLES.iter().any(|sample| sample.ciphertext == ciphertext)
}

fn sample(key_id: KeyId, plaintext: Vec<u8>) -> Sample {
    let name = MaterialName {
        account: "123456789012".parse().expect("an account"),
        key_id,
        material_id: MaterialId([3; 32]),
    };
    let material = MATERIAL.as_symmetric().expect("symmetric material");
    let rng = &mut FixedRng(u64::from(key_id.bytes[0]));
    let ciphertext = symmetric::encrypt(material, &name, &context(), &plaintext, rng);
    Sample {
        name,
        plaintext,
        ciphertext: ciphertext.expect("the plaintext is within the size limit"),
    }
}

fn context() -> EncryptionContext {
    let pairs = [("purpose".to_owned(), "fuzzing".to_owned())];
    EncryptionContext::new(pairs.into()).expect("one short pair")
}

/// A short ciphertext and one of the maximum length.
pub fn seeds() -> Vec<Seed> {
    let [short, longest] = &*SAMPLES;
    vec![
        Seed::new("short", short.ciphertext.as_slice()),
        Seed::new("longest", longest.ciphertext.as_slice()),
    ]
}
