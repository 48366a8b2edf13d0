//! Converts the requests and responses of IAM and STS to the JSON in audit records, omitting credentials.

use crate::{Form, ResponseValue, percent_encoded};
use kms_service::audit::{AuditPayload, non_empty_json};
use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The most dot-separated parts that a parameter name is split into. `Tags.member.1.Key` has four.
const PARTS_MAX: usize = 8;

/// The parameters and response members that are credentials, and must never be recorded.
const SECRET: [&str; 4] = [
    "SignedRequest",
    "WebIdentityToken",
    "SecretAccessKey",
    "SessionToken",
];

/// The IAM and STS parameters that are numbers or booleans. A form carries them as text.
const NOT_TEXT: [&str; 6] = [
    "DurationSeconds",
    "MaxItems",
    "MaxSessionDuration",
    "OnlyAttached",
    "SetAsDefault",
    "WithKey",
];

impl AuditPayload for Form {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        let mut tree = FormValue::Members(BTreeMap::new());
        for (name, value) in self.known_parameters() {
            if !SECRET.iter().any(|secret| name.starts_with(secret)) {
                let parts: Vec<&str> = name.splitn(PARTS_MAX, '.').collect();
                let typed = NOT_TEXT
                    .contains(&name)
                    .then(|| serde_json::from_str::<Value>(value).ok());
                let typed = typed
                    .flatten()
                    .filter(|typed| typed.is_number() || typed.is_boolean());
                tree.put(&parts, typed.unwrap_or_else(|| value.into()));
            }
        }
        non_empty_json(&tree)
    }
}

impl AuditPayload for ResponseValue {
    fn audit_json(&self) -> Option<Box<RawValue>> {
        non_empty_json(&renamed(self))
    }
}

/// Converts a response to CloudTrail's member names and removes its secrets. Policy documents are
/// percent-encoded.
fn renamed(answer: &ResponseValue) -> Value {
    match answer {
        ResponseValue::Members(members) => {
            let shown = members.iter().filter(|(name, _)| !SECRET.contains(name));
            shown
                .map(|(name, value)| (lower_first(name), renamed(value)))
                .collect()
        }
        ResponseValue::List(values) => values.iter().map(renamed).collect(),
        ResponseValue::Document(text) => percent_encoded(text).into(),
        plain => plain.to_json(),
    }
}

fn lower_first(name: &str) -> String {
    let mut letters = name.chars();
    let first = letters.next().map(|first| first.to_ascii_lowercase());
    first.into_iter().chain(letters).collect()
}

/// A form's flat parameters rebuilt as a tree of objects and lists. Lists are ordered by member number.
enum FormValue {
    Plain(Value),
    Members(BTreeMap<String, FormValue>),
    List(BTreeMap<u32, FormValue>),
}

impl FormValue {
    fn put(&mut self, path: &[&str], value: Value) {
        match path {
            [] => *self = Self::Plain(value),
            ["member", index, rest @ ..] => {
                if !matches!(self, Self::List(_)) {
                    *self = Self::List(BTreeMap::new());
                }
                if let (Self::List(list), Ok(index)) = (self, index.parse()) {
                    list.entry(index)
                        .or_insert(Self::Plain(Value::Null))
                        .put(rest, value);
                }
            }
            [name, rest @ ..] => {
                if !matches!(self, Self::Members(_)) {
                    *self = Self::Members(BTreeMap::new());
                }
                if let Self::Members(members) = self {
                    members
                        .entry(lower_first(name))
                        .or_insert(Self::Plain(Value::Null))
                        .put(rest, value);
                }
            }
        }
    }
}

impl Serialize for FormValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Plain(value) => value.serialize(serializer),
            Self::Members(members) => serializer.collect_map(members),
            Self::List(list) => serializer.collect_seq(list.values()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn form_is_recorded_as_structured_json_without_secrets() {
        let parameters = [
            ("UserName", "alice"),
            ("Tags.member.2.Key", "b"),
            ("Tags.member.1.Key", "a"),
            ("Tags.member.1.Value", "1"),
            ("WebIdentityToken", "secret"),
            ("NoSuchParameter", "x"),
            ("TagKeys.member.x", "x"),
        ];
        let parameters = parameters.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let form = Form::new(parameters.into());
        let expected = r#"{"tagKeys":[],"tags":[{"key":"a","value":"1"},{"key":"b"}],"userName":"alice"}"#;
        assert_eq!(form.audit_json().unwrap().get(), expected);
        let deep = format!("Tags{}", ".member.1".repeat(50_000));
        assert!(Form::new([(deep, "x".to_owned())].into()).audit_json().is_some());
        assert!(Form::default().audit_json().is_none());
    }

    #[test]
    fn credentials_are_recorded_without_secrets() {
        let credentials = ResponseValue::one("AccessKeyId", "ASIA")
            .with("SecretAccessKey", "secret")
            .with("SessionToken", "secret");
        let answer = ResponseValue::one("Credentials", credentials).with("PackedPolicySize", 0_usize);
        let expected = r#"{"credentials":{"accessKeyId":"ASIA"},"packedPolicySize":0}"#;
        assert_eq!(answer.audit_json().unwrap().get(), expected);
    }
}
