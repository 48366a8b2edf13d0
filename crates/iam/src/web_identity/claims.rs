//! Converts a verified token's claims into condition keys, a session name and session tags.

use super::TokenError;
use kms_authz::Parameter;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The claim that holds session tags, and the prefix for providers that use one claim per tag.
pub(super) const TAGS: &str = "https://aws.amazon.com/tags";
pub(super) const ONE_TAG: &str = "https://aws.amazon.com/tags/principal_tags/";

const SESSION_NAME: &str = "https://aws.amazon.com/role_session_name";

/// Claims that AWS defines condition keys for. A claim such as `SUB` never stands in for one of them.
const RESERVED: [&str; 6] = ["amr", "aud", "azp", "iss", "oaud", "sub"];

/// Returns the claims under their condition keys, `ADDRESS:claim` in lower case.
///
/// Condition keys ignore case, but claim names do not (RFC 7519, section 7.3). A claim whose name has capital
/// letters is therefore included only if the role's trust policy spells it exactly so.
pub(super) fn condition_keys(
    claims: &Map<String, Value>,
    address: &str,
    trust_policy: &str,
) -> BTreeMap<String, Parameter> {
    let (lower_case, mut capitalized): (Vec<_>, Vec<_>) =
        claims.iter().partition(|(name, _)| **name == name.to_lowercase());
    if !capitalized.is_empty() {
        // Serializing it again removes optional escapes and white space.
        let policy = serde_json::from_str::<Value>(trust_policy)
            .unwrap_or_default()
            .to_string();
        capitalized.retain(|(name, _)| {
            !RESERVED.contains(&name.to_lowercase().as_str()) && mentions(&policy, address, name)
        });
    }
    // Later entries replace earlier ones, so the policy's exact spelling wins.
    let entries = lower_case.into_iter().chain(capitalized);
    entries
        .filter_map(|(name, value)| Some((format!("{address}:{name}").to_lowercase(), parameter(value)?)))
        .collect()
}

/// Whether a policy has `ADDRESS:claim` as a condition key or a variable, with exactly this claim name.
fn mentions(policy: &str, address: &str, claim: &str) -> bool {
    policy.match_indices(&format!(":{claim}")).any(|(start, found)| {
        let before = start
            .checked_sub(address.len())
            .and_then(|from| policy.get(from..start));
        before.is_some_and(|before| before.eq_ignore_ascii_case(address))
            && policy[start + found.len()..].starts_with(['"', '}', ',', ' '])
    })
}

/// A claim's value as conditions see it. Objects and nulls have none.
fn parameter(value: &Value) -> Option<Parameter> {
    let scalar = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    match value {
        Value::Array(values) => Some(Parameter::Many(values.iter().filter_map(scalar).collect())),
        _ => scalar(value).map(|text| Parameter::One(text.into())),
    }
}

/// The name that a token prescribes for its session.
pub(super) fn session_name(claims: &Map<String, Value>) -> Result<Option<String>, TokenError> {
    match claims.get(SESSION_NAME) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(name)) => Ok(Some(name.clone())),
        Some(_) => Err(TokenError::invalid(
            "The token's role_session_name claim must be a string",
        )),
    }
}

/// The session tags in a token, in either of the two formats that AWS STS accepts.
pub(super) fn session_tags(claims: &Map<String, Value>) -> Result<BTreeMap<String, String>, TokenError> {
    #[derive(Deserialize)]
    struct Given {
        #[serde(default)]
        principal_tags: BTreeMap<String, Vec<String>>,
    }
    let unreadable = || TokenError::invalid("The token's tags cannot be read");
    let mut tags = BTreeMap::new();
    if let Some(given) = claims.get(TAGS) {
        let given = Given::deserialize(given)
            .map_err(|_| unreadable())?
            .principal_tags;
        tags.extend(
            given
                .into_iter()
                .map(|(name, values)| (name, values.into_iter().next().unwrap_or_default())),
        );
    }
    for (name, value) in claims {
        if let Some(name) = name.strip_prefix(ONE_TAG) {
            let value = value.get(0).unwrap_or(value).as_str().ok_or_else(unreadable)?;
            tags.insert(name.to_owned(), value.to_owned());
        }
    }
    Ok(tags)
}
