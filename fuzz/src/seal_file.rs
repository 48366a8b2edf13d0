//! Fuzzes the parsers of seal files and of root key files with several keys.

use crate::Seed;
use crate::fixed_rng::FixedRng;
use kms_crypto::seal::{FileSeal, SealProvider};
use kms_seal::{RootKey, decode_seals, encode_seals, parse_root_key_file};

/// Checks that decoded seals encode to the same seals, that their descriptions and the errors are printable,
/// and that a root key file yields only keys that it contains.
pub fn seal_file(bytes: &[u8]) -> bool {
    let seals = decode_seals(bytes);
    match &seals {
        Ok(seals) => {
            // Indentation can push a list that is close to the size limit over it, but no input is that long.
            assert_eq!(
                &decode_seals(&encode_seals(seals)).expect("encoded seals decode"),
                seals
            );
            seals
                .iter()
                .for_each(|seal| assert_printable(&format!("{seal} {}", seal.detail())));
        }
        Err(error) => assert_printable(&error.to_string()),
    }
    let keys = parse_root_key_file(bytes);
    for (root, _) in keys.iter().flatten() {
        let file = file_of(root);
        assert!(bytes.windows(file.len()).any(|part| part == file));
    }
    seals.is_ok() || keys.is_ok()
}

fn assert_printable(text: &str) {
    assert!(text.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{text:?}");
}

fn file_of(root: &RootKey) -> Vec<u8> {
    let file = FileSeal
        .seal(root, &mut FixedRng(0))
        .expect("a root key is sealed");
    file.expose().to_vec()
}

/// A seal file, and a root key file in the middle of a rotation.
pub fn seeds() -> Vec<Seed> {
    let keys = [1, 2].map(|seed| file_of(&RootKey::generate(&mut FixedRng(seed))));
    vec![
        Seed::new(
            "seals",
            include_str!("../../crates/seal/tests/format-1/seals.json"),
        ),
        Seed::new("two-root-keys", keys.join(&b'\n')),
    ]
}
