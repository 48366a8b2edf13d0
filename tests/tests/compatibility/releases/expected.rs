//! Reads the values in `expected.json` and compares responses with them.

use anyhow::Context;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::{Map, Value};

/// An object with at least one member, so that a loop over it cannot pass without checking anything.
pub(super) fn object(value: &Value) -> anyhow::Result<&Map<String, Value>> {
    let members = value.as_object().filter(|members| !members.is_empty());
    members.with_context(|| format!("expected an object with members, found {value}"))
}

/// An array with at least one element.
pub(super) fn array(value: &Value) -> anyhow::Result<&Vec<Value>> {
    let elements = value.as_array().filter(|elements| !elements.is_empty());
    elements.with_context(|| format!("expected an array with elements, found {value}"))
}

pub(super) fn bytes(value: &Value) -> anyhow::Result<Vec<u8>> {
    Ok(STANDARD.decode(value.as_str().context("expected base64 text")?)?)
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

pub(super) fn time(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}

/// The key's ARN if a response to Decrypt has the text `kept`, and otherwise the exception.
pub(super) fn decrypt_outcome(response: &Value) -> &Value {
    let is_decrypted = response["Plaintext"] == STANDARD.encode("kept");
    &response[if is_decrypted { "KeyId" } else { "__type" }]
}

/// Turns an array of objects into an object, keyed by one of their members.
pub(super) fn keyed_by(member: &str, elements: &Value) -> Value {
    let elements = elements.as_array().into_iter().flatten();
    Value::Object(
        elements
            .map(|element| (text(&element[member]), element.clone()))
            .collect(),
    )
}

pub(super) fn same(what: &str, expected: &Value, shown: &Value) -> anyhow::Result<()> {
    anyhow::ensure!(expected == shown, "{what}: {shown}, not {expected}");
    Ok(())
}

/// Checks that `shown` contains everything in `expected`. Objects may have gained members since the release.
pub(super) fn assert_contains(what: &str, expected: &Value, shown: &Value) -> anyhow::Result<()> {
    match (expected, shown) {
        (Value::Object(members), Value::Object(_)) => members
            .iter()
            .try_for_each(|(name, member)| assert_contains(&format!("{what}/{name}"), member, &shown[name])),
        (Value::Array(expected), Value::Array(shown)) if expected.len() == shown.len() => expected
            .iter()
            .zip(shown)
            .try_for_each(|(expected, shown)| assert_contains(what, expected, shown)),
        _ if time(expected).is_some() && time(expected) == time(shown) => Ok(()),
        _ => same(what, expected, shown),
    }
}

/// As [`assert_contains`] for a collection keyed by name, which must not have gained entries.
pub(super) fn assert_same_entries(what: &str, expected: &Value, shown: &Value) -> anyhow::Result<()> {
    let names = |value: &Value| {
        let entries = value
            .as_object()
            .with_context(|| format!("{what}: {value} is not an object"))?;
        anyhow::Ok(entries.keys().cloned().collect::<Value>())
    };
    same(what, &names(expected)?, &names(shown)?)?;
    assert_contains(what, expected, shown)
}
