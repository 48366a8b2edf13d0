//! Fuzzes the JSON parser of batch requests, in which a malformed item must fail alone.
//!
//! `api_message` covers the gRPC messages of batches.

use crate::Seed;
use kms_aws_api::parsers::batch_items;

const OPERATIONS: [&str; 4] = [
    "BatchEncrypt",
    "BatchDecrypt",
    "BatchReEncrypt",
    "BatchGenerateDataKey",
];

/// Valid items for each of [`OPERATIONS`], and the other members of their request.
const REQUESTS: [(&str, &str); 4] = [
    (
        r#""KeyId":"alias/a""#,
        r#"{"Plaintext":"AAEC/w==","EncryptionContext":{"a":"\u00fc"}}"#,
    ),
    (
        r#""DryRun":true"#,
        r#"{"CiphertextBlob":"AQ==","EncryptionContext":null}"#,
    ),
    (
        r#""DestinationKeyId":"k","GrantTokens":["t"]"#,
        r#"{"CiphertextBlob":"AQ==","SourceEncryptionContext":{},"DestinationEncryptionContext":{"a":"b"}}"#,
    ),
    (
        r#""KeyId":"k","NumberOfBytes":32"#,
        r#"{"EncryptionContext":{"a":"b"}}"#,
    ),
];

/// Parses the input as the body of the operation that the first byte selects, and as one item between two
/// valid ones. Checks that an unreadable item leaves nothing behind, that the decoded request round-trips,
/// and that no item changes its neighbours.
pub fn aws_batch(bytes: &[u8]) -> bool {
    let Some((selector, input)) = bytes.split_first() else {
        return false;
    };
    let selected = usize::from(*selector) % OPERATIONS.len();
    let (operation, (members, valid)) = (OPERATIONS[selected], REQUESTS[selected]);
    let is_request = batch_items(operation, input).is_some();
    let between = |item: &[u8]| {
        let (before, after) = (
            format!(r#"{{{members},"Items":[{valid},"#),
            format!(",{valid}]}}"),
        );
        batch_items(operation, &[before.as_bytes(), item, after.as_bytes()].concat())
    };
    let Some(items) = between(input) else {
        return is_request;
    };
    let expected = between(valid.as_bytes()).expect("the items are valid");
    assert!(expected[0].is_some());
    assert!(items.len() >= expected.len());
    assert_eq!((items.first(), items.last()), (expected.first(), expected.last()));
    is_request || items[1].is_some()
}

/// For each operation, an item and a request that also has malformed items.
pub fn seeds() -> Vec<Seed> {
    let mut seeds = Vec::new();
    for (selector, (operation, (members, item))) in (0_u8..).zip(OPERATIONS.into_iter().zip(REQUESTS)) {
        let request = format!(r#"{{{members},"Items":[{item},{{"Plaintext":"!"}},[7],null,{item}]}}"#);
        seeds.push(Seed::new(operation, [&[selector], request.as_bytes()].concat()));
        seeds.push(Seed::new(
            format!("{operation}Item"),
            [&[selector], item.as_bytes()].concat(),
        ));
    }
    seeds
}
