//! Fuzzes the parser of root key shares.

use crate::Seed;
use crate::inputs::{mutate, text};
use kms_seal::{Share, combine};

const SHARES: &str = include_str!("../../crates/seal/tests/format-1/shares.txt");

/// Parses the input, and a mutation of valid shares. Checks that a share prints as text that yields the same
/// share, that errors are short and printable, and that no mutation yields another share.
pub fn share(bytes: &[u8]) -> bool {
    for mutated in parse(&mutate(SHARES.as_bytes(), bytes)) {
        assert!(SHARES.contains(mutated.to_text().as_str()));
    }
    !parse(bytes).is_empty()
}

fn parse(bytes: &[u8]) -> Vec<Share> {
    let shares = Share::parse_all(text(bytes).unwrap_or_default());
    let combined = shares.as_ref().ok().and_then(|shares| combine(shares).err());
    for error in shares
        .as_ref()
        .err()
        .into_iter()
        .chain(&combined)
        .map(ToString::to_string)
    {
        assert!(
            error.len() < 256 && error.bytes().all(|byte| (b' '..=b'~').contains(&byte)),
            "{error:?}"
        );
    }
    let shares = shares.unwrap_or_default();
    for share in &shares {
        let again = Share::parse_all(&share.to_text()).expect("a printed share parses");
        assert!(matches!(&again[..], [again] if again.to_text() == share.to_text()));
    }
    shares
}

/// Enough shares for their root key.
pub fn seeds() -> Vec<Seed> {
    vec![Seed::new("shares", SHARES)]
}
