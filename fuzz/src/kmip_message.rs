//! Fuzzes the TTLV codec. A decoded item encodes to the same bytes, except that its padding becomes zeros.

use crate::Seed;
use kms_kmip::Version;
use kms_kmip::requests::{attribute, message, register_key};
use kms_kmip::ttlv::{Item, Value};

/// Decodes, encodes and compares one item.
pub fn kmip_message(bytes: &[u8]) -> bool {
    let Ok(item) = Item::decode(bytes) else {
        return false;
    };
    let encoded = item.encode();
    assert_eq!([encoded.len(), item.encoded_len()], [bytes.len(); 2]);
    assert!(
        encoded
            .iter()
            .zip(bytes)
            .all(|(new, old)| new == old || *new == 0)
    );
    assert_eq!(Item::decode(&encoded), Ok(item));
    true
}

/// A request with a value of every type.
pub fn seeds() -> Vec<Seed> {
    let values = [
        Value::LongInteger(-1),
        Value::BigInteger([1; 16][..].into()),
        Value::Boolean(true),
        Value::DateTime(6),
        Value::Interval(60),
    ];
    let register = register_key(&[7; 32], &values.map(|value| attribute("x-any", value)));
    vec![Seed::new(
        "every-type",
        message(Version(4), &[], &[register]).encode().to_vec(),
    )]
}
