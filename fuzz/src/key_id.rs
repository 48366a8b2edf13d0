//! Fuzzes the parsers of ids from callers, configuration files and peers.

use crate::Seed;
use crate::inputs::text;
use kms_domain::vocabulary::ids::KeyIdKind;
use kms_domain::vocabulary::{AccountId, Incarnation, KeyId, MaterialId, StoreId};
use std::fmt::{Debug, Display};
use std::str::FromStr;

/// Checks that each type of id has exactly one text form, and that a key id round-trips through its text.
pub fn key_id(bytes: &[u8]) -> bool {
    if let Some((kind, Some(id))) = bytes.split_first().map(|(kind, rest)| (kind, rest.first_chunk())) {
        let kind = match kind % 2 {
            0 => KeyIdKind::Uuid,
            _ => KeyIdKind::MultiRegion,
        };
        let id = KeyId { kind, bytes: *id };
        assert_eq!(id.to_string().parse(), Ok(id));
    }
    let Some(text) = text(bytes) else {
        return false;
    };
    let parsed = [
        check_canonical_text::<KeyId>(text),
        check_canonical_text::<MaterialId>(text),
        check_canonical_text::<Incarnation>(text),
        check_canonical_text::<StoreId>(text),
        check_canonical_text::<AccountId>(text),
    ];
    parsed.contains(&true)
}

/// Returns whether `text` parses as `T`. Panics if the value displays as a different text.
pub(crate) fn check_canonical_text<T: FromStr + Display + Debug>(text: &str) -> bool {
    let Ok(value) = text.parse::<T>() else {
        return false;
    };
    assert_eq!(value.to_string(), text, "{value:?} has two spellings");
    true
}

/// One seed per form of id.
pub fn seeds() -> Vec<Seed> {
    [
        ("uuid", KeyId::uuid([0x5a; 16]).to_string()),
        ("multi-region", KeyId::multi_region([0xf0; 16]).to_string()),
        ("material", MaterialId([0x9b; 32]).to_string()),
        ("incarnation", Incarnation([0x0c; 16]).to_string()),
        ("account", "123456789012".to_owned()),
    ]
    .map(|(name, text)| Seed::new(name, text))
    .into()
}
