//! Validates request parameters against the AWS service model and parses them into domain types. The error
//! messages match AWS's.
//!
//! A message includes the invalid value only where that helps to find the mistake. It never includes a blob,
//! or more than 256 characters.

use kms_authz::key_policy::POLICY_NAME;
use kms_domain::KmsError;
use kms_domain::limits::{TAG_KEY_CHARS_MAX, TAG_VALUE_CHARS_MAX};
use kms_domain::vocabulary::{AccountId, AliasName, EncryptionContext, KeyReference, Malformed, RegionName};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The most characters of a caller's input that an error message repeats.
pub const ECHO_CHARS_MAX: usize = 256;
const KEY_ID_CHARS_MAX: usize = 2_048;

/// Builds AWS's "1 validation error detected" error for a member that violates a constraint.
pub fn constraint(member: &str, value: &str, constraint: &str) -> KmsError {
    let echo: String = value.chars().take(ECHO_CHARS_MAX).collect();
    KmsError::Validation(format!(
        "1 validation error detected: Value '{echo}' at '{member}' failed to satisfy constraint: {constraint}"
    ))
}

/// Checks the length of a string, in characters.
pub fn text_within(member: &str, text: &str, min_chars: usize, max_chars: usize) -> Result<(), KmsError> {
    // A character has 1 to 4 bytes, so the byte length avoids scanning a huge string.
    if text.len() > max_chars && (text.len() > 4 * max_chars || text.chars().count() > max_chars) {
        let limit = format!("Member must have length less than or equal to {max_chars}");
        return Err(constraint(member, text, &limit));
    }
    if text.chars().take(min_chars).count() < min_chars {
        let limit = format!("Member must have length greater than or equal to {min_chars}");
        return Err(constraint(member, text, &limit));
    }
    Ok(())
}

/// Checks the length of a blob, in bytes. The error never includes its contents.
pub fn blob_within(member: &str, blob: &[u8], min_bytes: usize, max_bytes: usize) -> Result<(), KmsError> {
    let limit = match blob.len() {
        length if length > max_bytes => format!("less than or equal to {max_bytes}"),
        length if length < min_bytes => format!("greater than or equal to {min_bytes}"),
        _ => return Ok(()),
    };
    Err(KmsError::Validation(format!(
        "1 validation error detected: Value at '{member}' failed to satisfy constraint: Member must have length {limit}"
    )))
}

/// Checks that a number is within `min..=max`.
pub fn number_within(member: &str, number: i32, min: u32, max: u32) -> Result<u32, KmsError> {
    match u32::try_from(number) {
        Ok(n) if (min..=max).contains(&n) => Ok(n),
        Ok(n) if n > max => {
            let limit = format!("Member must have value less than or equal to {max}");
            Err(constraint(member, &number.to_string(), &limit))
        }
        _ => {
            let limit = format!("Member must have value greater than or equal to {min}");
            Err(constraint(member, &number.to_string(), &limit))
        }
    }
}

/// Parses an enum value. The error lists `all` valid values.
pub fn one_of<T: FromStr<Err = Malformed> + Copy>(
    member: &str,
    text: &str,
    all: &[T],
    spelled: impl Fn(T) -> &'static str,
) -> Result<T, KmsError> {
    text.parse().map_err(|_| {
        let set: Vec<&str> = all.iter().map(|v| spelled(*v)).collect();
        constraint(
            member,
            text,
            &format!("Member must satisfy enum value set: [{}]", set.join(", ")),
        )
    })
}

/// The forms of key identifier that an operation accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyForms {
    /// Key id or key ARN.
    IdOrArn,
    /// Key id, key ARN, alias name or alias ARN.
    Any,
}

/// Parses a `KeyId` parameter.
pub fn key_reference(member: &str, text: &str, forms: KeyForms) -> Result<KeyReference, OperationError> {
    text_within(member, text, 1, KEY_ID_CHARS_MAX)?;
    let reference: KeyReference = text.parse().map_err(|_| malformed_key_reference(text))?;
    let is_alias = matches!(reference, KeyReference::Alias(_) | KeyReference::AliasArn(_));
    if is_alias && forms == KeyForms::IdOrArn {
        return Err(OperationError::AliasAsKey);
    }
    Ok(reference)
}

/// As in AWS, a KMS ARN is well-formed whatever follows `key/` or `alias/`. A wrong name there is not found.
pub fn malformed_key_reference(text: &str) -> KmsError {
    let echo = |text: &str| text.chars().take(ECHO_CHARS_MAX).collect();
    let is_scope = |region: &str, account: &str| {
        region.parse::<RegionName>().is_ok() && account.parse::<AccountId>().is_ok()
    };
    match text.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", "aws", "kms", region, account, resource] if is_scope(region, account) => {
            match resource.split_once('/') {
                Some(("key", id)) => KmsError::InvalidKeyId(echo(id)),
                Some(("alias", _)) => KmsError::InvalidKeyId(echo(resource)),
                _ => KmsError::InvalidArn(echo(text)),
            }
        }
        ["arn", _, ..] => KmsError::InvalidArn(echo(text)),
        _ => KmsError::InvalidKeyId(echo(text)),
    }
}

/// Parses the name of an alias to create, update or delete.
pub fn alias_name(text: &str) -> Result<AliasName, OperationError> {
    text_within("aliasName", text, 1, 256)?;
    if !text.starts_with("alias/") {
        return Err(KmsError::Validation(
            "Alias must start with the prefix \"alias/\". Please see \
             https://docs.aws.amazon.com/kms/latest/developerguide/kms-alias.html"
                .into(),
        )
        .into());
    }
    let name: AliasName = text.parse().map_err(|_| {
        // AWS's pattern allows a colon, but AWS then rejects it with a different message.
        let of_pattern = |c: char| c.is_ascii_alphanumeric() || matches!(c, ':' | '/' | '_' | '-');
        if text.contains(':') && text.chars().all(of_pattern) {
            KmsError::Validation(format!("{text} contains invalid characters for an alias"))
        } else {
            constraint(
                "aliasName",
                text,
                "Member must satisfy regular expression pattern: ^[a-zA-Z0-9:/_-]+$",
            )
        }
    })?;
    Ok(name)
}

/// Checks that `TargetKeyId` is not an alias name. Returns the member name and the value.
pub fn target_key(text: &str) -> Result<(&'static str, &str), KmsError> {
    if text.starts_with("alias/") {
        return Err(KmsError::Validation(
            "Aliases must refer to keys. Not aliases".into(),
        ));
    }
    Ok(("targetKeyId", text))
}

/// Parses a region parameter.
pub fn region_name(member: &str, text: &str) -> Result<RegionName, KmsError> {
    text_within(member, text, 1, 32)?;
    text.parse().map_err(|_| {
        constraint(
            member,
            text,
            "Member must satisfy regular expression pattern: ^([a-z]+-){2,3}\\d+$",
        )
    })
}

/// Validates an encryption context for decryption.
pub fn encryption_context(pairs: BTreeMap<String, String>) -> Result<EncryptionContext, KmsError> {
    EncryptionContext::new(pairs)
        .map_err(|e| KmsError::Validation(format!("Invalid encryption context: {e}")))
}

/// Validates the encryption context of a new ciphertext. Like AWS KMS, this rejects empty values, although
/// existing ciphertexts may have them.
pub fn new_encryption_context(pairs: BTreeMap<String, String>) -> Result<EncryptionContext, KmsError> {
    if pairs.values().any(String::is_empty) {
        return Err(KmsError::Validation("Invalid EncryptionContext".into()));
    }
    encryption_context(pairs)
}

/// Checks the number and length of grant tokens. They are otherwise ignored, because grants take effect
/// immediately.
pub fn grant_tokens(tokens: &[String]) -> Result<(), KmsError> {
    if tokens.len() > kms_domain::limits::GRANT_TOKENS_MAX {
        return Err(constraint(
            "grantTokens",
            "",
            "Member must have length less than or equal to 10",
        ));
    }
    tokens
        .iter()
        .try_for_each(|token| text_within("grantTokens", token, 1, 8_192))
}

/// Rejects the `Recipient` parameter, because enclave attestation is not supported.
pub fn reject_recipient(recipient: Option<&v1::RecipientInfo>) -> Result<(), KmsError> {
    match recipient {
        None => Ok(()),
        Some(_) => Err(KmsError::UnsupportedOperation(
            "Recipient is not supported by this service.".into(),
        )),
    }
}

/// Rejects a parameter that is specific to grants for services, which are not supported. Ignoring it would
/// make a grant or a listing broader than the caller intended.
pub fn reject_service_member(member: &str, given: Option<&String>) -> Result<(), KmsError> {
    match given {
        None => Ok(()),
        Some(_) => Err(KmsError::UnsupportedOperation(format!(
            "{member} is not supported by this service."
        ))),
    }
}

/// Checks the lengths of tags and returns them in request order. The state machine enforces the other tag
/// rules.
pub fn tags(tags: Vec<v1::Tag>) -> Result<Vec<(String, String)>, KmsError> {
    for (position, tag) in tags.iter().enumerate() {
        let member = format!("tags.{}.member", position + 1);
        text_within(&format!("{member}.tagKey"), &tag.tag_key, 1, TAG_KEY_CHARS_MAX)?;
        text_within(
            &format!("{member}.tagValue"),
            &tag.tag_value,
            0,
            TAG_VALUE_CHARS_MAX,
        )?;
    }
    Ok(tags.into_iter().map(|tag| (tag.tag_key, tag.tag_value)).collect())
}

/// Checks the lengths of tag keys.
pub fn tag_keys(keys: &[String]) -> Result<(), KmsError> {
    for (position, key) in keys.iter().enumerate() {
        text_within(
            &format!("tagKeys.{}.member", position + 1),
            key,
            1,
            TAG_KEY_CHARS_MAX,
        )?;
    }
    Ok(())
}

/// Checks that a `PolicyName` parameter is absent or `default`.
pub fn policy_name(name: Option<&str>) -> Result<(), OperationError> {
    match name {
        None | Some(POLICY_NAME) => Ok(()),
        Some(_) => Err(OperationError::NoSuchPolicy),
    }
}

/// Returns DryRunOperationException if this is a dry run. Call it after all other checks have passed.
pub fn stop_if_dry_run(dry_run: Option<bool>) -> Result<(), KmsError> {
    match dry_run {
        Some(true) => Err(KmsError::DryRun),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(result: Result<impl Sized, impl Into<OperationError>>) -> String {
        result
            .err()
            .map(Into::into)
            .map(|e: OperationError| format!("{}: {e}", e.exception()))
            .unwrap_or_default()
    }

    #[test]
    fn invalid_key_identifiers_get_aws_error_messages() {
        let arn = "arn:aws:kms:us-east-1:000000000001:grant/not-a-key";
        assert_eq!(
            message(key_reference("keyId", arn, KeyForms::Any)),
            format!("InvalidArnException: Invalid arn {arn}")
        );
        assert_eq!(
            message(key_reference("keyId", "x", KeyForms::Any)),
            "NotFoundException: Invalid keyId 'x'"
        );
        assert_eq!(
            message(key_reference("keyId", "alias/x", KeyForms::IdOrArn)),
            "InvalidArnException: Key Aliases are not supported for this operation."
        );
        assert!(key_reference("keyId", "alias/x", KeyForms::Any).is_ok());
        assert_eq!(
            message(key_reference("keyId", "", KeyForms::Any)),
            "ValidationException: 1 validation error detected: Value '' at 'keyId' failed to satisfy constraint: \
             Member must have length greater than or equal to 1"
        );
    }

    #[test]
    fn long_value_is_truncated_in_the_error_message() {
        let text = message(key_reference("keyId", &"k".repeat(1_000_000), KeyForms::Any));
        assert!(
            text.starts_with("ValidationException") && text.len() < 500,
            "{text}"
        );
    }

    #[test]
    fn out_of_range_error_names_the_violated_bound() {
        assert_eq!(number_within("limit", 7, 1, 10), Ok(7));
        assert!(message(number_within("limit", 0, 1, 10)).contains("greater than or equal to 1"));
        assert!(message(number_within("limit", -1, 1, 10)).contains("greater than or equal to 1"));
        assert!(message(number_within("limit", 11, 1, 10)).contains("less than or equal to 10"));
    }

    #[test]
    fn blobs_are_never_echoed() {
        let text = message(blob_within("plaintext", b"canary", 1, 5));
        assert_eq!(
            text,
            "ValidationException: 1 validation error detected: Value at 'plaintext' failed to satisfy constraint: \
             Member must have length less than or equal to 5"
        );
    }

    #[test]
    fn tag_length_error_names_the_tag_position() {
        let tag = |key: &str, value: &str| v1::Tag {
            tag_key: key.into(),
            tag_value: value.into(),
        };
        assert!(tags(vec![tag(&"ü".repeat(128), &"ü".repeat(256))]).is_ok());
        let long_key = message(tags(vec![tag(&"k".repeat(129), "")]));
        let text = "at 'tags.1.member.tagKey' failed to satisfy constraint: \
                    Member must have length less than or equal to 128";
        assert!(
            long_key.starts_with("ValidationException") && long_key.ends_with(text),
            "{long_key}"
        );
        let long_value = message(tags(vec![tag("k", ""), tag("l", &"v".repeat(257))]));
        assert!(long_value.contains("'tags.2.member.tagValue'"), "{long_value}");
        assert!(message(tag_keys(&["k".into(), String::new()])).contains("'tagKeys.2.member'"));
    }

    #[test]
    fn alias_name_requires_prefix_but_accepts_reserved_names() {
        assert!(
            message(alias_name("no-prefix"))
                .starts_with("ValidationException: Alias must start with the prefix")
        );
        assert!(alias_name("alias/aws/s3").is_ok());
    }

    #[test]
    fn lengths_count_characters_not_bytes() {
        assert!(text_within("description", &"ü".repeat(10), 0, 10).is_ok());
        assert!(text_within("description", &"ü".repeat(11), 0, 10).is_err());
    }
}
