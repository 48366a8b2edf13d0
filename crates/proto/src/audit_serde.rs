//! Helpers for serializing public API messages into audit records. The generated `Serialize` implementations
//! omit secrets, bytes and tokens.

use prost_types::Timestamp;
use serde::{Serialize, Serializer};

/// Serializes a time as seconds since the Unix epoch, like AWS JSON.
pub(crate) fn time<S: Serializer>(time: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
    let seconds = time.as_ref().map(|time| time.seconds);
    seconds.serialize(serializer)
}

const REDACTED: &str = "(redacted)";

/// Shows only whether a break-glass request has a code, which stays valid after a refusal.
pub(crate) fn code<S: Serializer>(code: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    code.as_ref()
        .map(|code| if code.is_empty() { "" } else { REDACTED })
        .serialize(serializer)
}

/// Hides anything but an id or an ARN, because an operator may paste the secret of an access key instead.
pub(crate) fn identity<S: Serializer>(
    text: &(impl Clone + Into<Option<String>>),
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let text = text.clone().into().unwrap_or_default();
    let is_id = text.len() <= 32
        && text
            .bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    let is_arn = text.starts_with("arn:") && !text.contains(char::is_whitespace);
    serializer.serialize_str(if is_id || is_arn { &text } else { REDACTED })
}

#[cfg(test)]
mod tests {
    use crate::{admin, kms};

    #[test]
    fn audit_json_uses_cloudtrail_names_and_omits_secrets() {
        let request = kms::v1::EncryptRequest {
            key_id: "alias/a".into(),
            plaintext: b"secret".to_vec(),
            encryption_context: [("purpose".to_owned(), "test".to_owned())].into(),
            grant_tokens: vec!["token".into()],
            ..Default::default()
        };
        let json = serde_json::to_string(&request).unwrap();
        assert_eq!(
            json,
            r#"{"keyId":"alias/a","encryptionContext":{"purpose":"test"}}"#
        );
        let response = admin::v1::CreateAccessKeyResponse {
            secret_access_key: "secret".into(),
            ..Default::default()
        };
        assert_eq!(serde_json::to_string(&response).unwrap(), "{}");
    }
}
