//! The response of an IAM or STS operation, independent of its encoding as XML or JSON.

use kms_domain::vocabulary::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value};

/// A response, or a value within one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResponseValue {
    /// A string or a timestamp.
    Text(String),
    /// A policy document. It is nested JSON in JSON, and percent-encoded text in XML.
    Document(String),
    /// A number or a boolean.
    Plain(String),
    /// A list. In XML, each value is a `member` element.
    List(Vec<ResponseValue>),
    /// A structure: its members in the order of the service model.
    Members(Vec<(&'static str, ResponseValue)>),
    /// A map from names to numbers.
    Entries(Vec<(&'static str, usize)>),
}

impl ResponseValue {
    /// Returns a response without members.
    pub const fn none() -> Self {
        Self::Members(Vec::new())
    }

    /// Returns a structure with one member.
    pub fn one(name: &'static str, value: impl Into<Self>) -> Self {
        Self::none().with(name, value)
    }

    /// Appends a member.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<Self>) -> Self {
        if let Self::Members(members) = &mut self {
            members.push((name, value.into()));
        }
        self
    }

    /// Appends a member if `value` is present.
    #[must_use]
    pub fn with_some(self, name: &'static str, value: Option<impl Into<Self>>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Converts the value to JSON.
    pub fn to_json(&self) -> Value {
        match self {
            Self::Text(text) => Value::String(text.clone()),
            Self::Document(text) => {
                serde_json::from_str(text).unwrap_or_else(|_| Value::String(text.clone()))
            }
            Self::Plain(text) => serde_json::from_str(text).unwrap_or_default(),
            Self::List(values) => values.iter().map(Self::to_json).collect(),
            Self::Members(members) => {
                let members = members
                    .iter()
                    .map(|(name, value)| ((*name).to_owned(), value.to_json()));
                Value::Object(members.collect::<Map<_, _>>())
            }
            Self::Entries(entries) => {
                let entries = entries
                    .iter()
                    .map(|(name, value)| ((*name).to_owned(), (*value).into()));
                Value::Object(entries.collect::<Map<_, _>>())
            }
        }
    }
}

impl From<&str> for ResponseValue {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for ResponseValue {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<bool> for ResponseValue {
    fn from(value: bool) -> Self {
        Self::Plain(value.to_string())
    }
}

impl From<usize> for ResponseValue {
    fn from(value: usize) -> Self {
        Self::Plain(value.to_string())
    }
}

impl From<Vec<ResponseValue>> for ResponseValue {
    fn from(values: Vec<ResponseValue>) -> Self {
        Self::List(values)
    }
}

/// Formats a timestamp like `2026-12-24T13:49:32Z`.
impl From<Timestamp> for ResponseValue {
    fn from(time: Timestamp) -> Self {
        let seconds = i64::try_from(time.0 / 1_000).unwrap_or(i64::MAX);
        Self::Text(
            jiff::Timestamp::from_second(seconds)
                .unwrap_or_default()
                .to_string(),
        )
    }
}

/// Every byte except the unreserved characters of RFC 3986.
pub const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Encodes a policy document as clients expect it.
pub fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).collect()
}

#[cfg(test)]
mod tests {
    use super::ResponseValue;
    use kms_domain::vocabulary::Timestamp;

    #[test]
    fn responses_convert_to_json() {
        let answer = ResponseValue::one(
            "User",
            ResponseValue::one("UserName", "a").with("CreateDate", Timestamp(1_000)),
        )
        .with("IsTruncated", false)
        .with_some("Marker", None::<String>)
        .with("Names", vec![ResponseValue::from("b")])
        .with("Document", ResponseValue::Document(r#"{"Id": "x"}"#.into()));
        let json = r#"{"Document":{"Id":"x"},"IsTruncated":false,"Names":["b"],"User":{"CreateDate":"1970-01-01T00:00:01Z","UserName":"a"}}"#;
        assert_eq!(answer.to_json().to_string(), json);
    }
}
