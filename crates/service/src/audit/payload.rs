//! Converts requests and responses to the JSON in audit records, omitting secrets, binary data and tokens.

use crate::batch::ItemGroup;
use crate::secret_fields::{SecretFields, ZeroizingResponse};
use prost::Message;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;

/// A request or response that can be written to an audit record with its secrets removed.
pub trait AuditPayload {
    /// Returns the JSON without secrets, or `None` if nothing is left.
    fn audit_json(&self) -> Option<Box<RawValue>>;

    /// Returns the outcomes of the items, if this is the response of a batch. They are recorded and counted in
    /// place of the call.
    fn item_groups(&self) -> Option<&[ItemGroup]> {
        None
    }
}

/// The generated `Serialize` implementations of protobuf messages already omit the secret fields.
impl<M: Message + Serialize> AuditPayload for M {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        non_empty_json(self)
    }
}

impl<M: SecretFields + AuditPayload> AuditPayload for ZeroizingResponse<M> {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        self.0.audit_json()
    }
}

/// Wraps a value that is left out of the audit record.
pub struct Unaudited<T>(pub T);

impl<T> AuditPayload for Unaudited<T> {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        None
    }
}

/// Serializes a value, unless it is null or an empty object.
pub fn non_empty_json(value: &impl Serialize) -> Option<Box<RawValue>> {
    let json = to_raw_value(value).ok()?;
    (!matches!(json.get(), "{}" | "null")).then_some(json)
}

/// Returns the members of a request or response without parsing their values.
pub(super) fn members_of(json: &RawValue) -> BTreeMap<&str, &RawValue> {
    serde_json::from_str(json.get()).unwrap_or_default()
}

/// Adds the parameters that CloudTrail shows with their default values when a request leaves them out.
pub(super) fn with_defaults(operation: &str, parameters: Option<Box<RawValue>>) -> Option<Box<RawValue>> {
    const SYMMETRIC: &str = r#""SYMMETRIC_DEFAULT""#;
    let defaults: &[(&str, &str)] = match operation {
        "Encrypt" | "Decrypt" => &[("encryptionAlgorithm", SYMMETRIC)],
        "ReEncrypt" => &[
            ("sourceEncryptionAlgorithm", SYMMETRIC),
            ("destinationEncryptionAlgorithm", SYMMETRIC),
        ],
        "CreateKey" => &[
            ("keySpec", SYMMETRIC),
            ("keyUsage", r#""ENCRYPT_DECRYPT""#),
            ("origin", r#""AWS_KMS""#),
        ],
        _ => return parameters,
    };
    let mut members = parameters.as_deref().map(members_of).unwrap_or_default();
    // The older name of keySpec.
    if let Some(spec) = members.get("customerMasterKeySpec").copied() {
        members.entry("keySpec").or_insert(spec);
    }
    for (name, value) in defaults {
        members.entry(name).or_insert(serde_json::from_str(value).ok()?);
    }
    non_empty_json(&members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_added_only_for_absent_top_level_members() {
        let completed = |json: &str| {
            let parameters = RawValue::from_string(json.to_owned()).ok();
            with_defaults("Encrypt", parameters).unwrap().get().to_owned()
        };
        let default = r#"{"encryptionAlgorithm":"SYMMETRIC_DEFAULT""#;
        let context = r#""encryptionContext":{"encryptionAlgorithm":"\"x"}}"#;
        assert_eq!(completed(&format!("{{{context}")), format!("{default},{context}"));
        assert_eq!(completed(""), format!("{default}}}"));
        let chosen = r#"{"encryptionAlgorithm":"RSAES_OAEP_SHA_1"}"#;
        assert_eq!(completed(chosen), chosen);
    }
}
