//! Fuzzes the parsers of AWS request bodies: JSON for KMS and forms for STS.

use crate::Seed;
use kms_aws_api::parsers::{is_get_caller_identity, round_trips};
use kms_domain::Operation;

/// Parses the body as a form, and as JSON for the operation that the first byte selects. Checks that parsed
/// JSON round-trips.
pub fn aws_request(bytes: &[u8]) -> bool {
    let Some((operation, body)) = bytes.split_first() else {
        return false;
    };
    let identity = is_get_caller_identity(body);
    let Some(operation) = Operation::ALL.get(usize::from(*operation)) else {
        return identity;
    };
    let read = round_trips(*operation, body);
    assert_ne!(read, Some(false), "{operation} does not round-trip");
    identity || read == Some(true)
}

fn seed(operation: Operation, body: &str) -> Seed {
    let position = Operation::ALL.iter().position(|other| *other == operation);
    let position = position.and_then(|position| u8::try_from(position).ok());
    let mut bytes = vec![position.expect("there are fewer than 256 operations")];
    bytes.extend_from_slice(body.as_bytes());
    Seed::new(operation.as_str(), bytes)
}

/// Requests that cover each member type and an unknown member, and one form.
pub fn seeds() -> Vec<Seed> {
    let form = "\u{1}Action=GetCallerIdentity&Version=2011%2D06-15";
    vec![
        seed(
            Operation::Encrypt,
            r#"{"KeyId":"alias/a","Plaintext":"AAEC/w==","EncryptionContext":{"a":"\u00fc"},"DryRun":false}"#,
        ),
        seed(
            Operation::GenerateDataKey,
            r#"{"KeyId":"k","NumberOfBytes":32,"GrantTokens":["t"],"Recipient":{"AttestationDocument":""}}"#,
        ),
        seed(
            Operation::ImportKeyMaterial,
            r#"{"KeyId":"k","ImportToken":"AA==","EncryptedKeyMaterial":"AQ==","ValidTo":1.7e9,"New":[{"a":null}]}"#,
        ),
        seed(
            Operation::TagResource,
            r#"{"KeyId":"k","Tags":[{"TagKey":"a","TagValue":""},{"TagKey":"b","TagValue":"c"}]}"#,
        ),
        Seed::new("form", form),
    ]
}
