//! JSON Web Key Sets (RFC 7517).

use super::TokenError;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, JwkSet, KeyOperations, PublicKeyUse};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Reads a key set that a provider published, and keeps the public keys that can verify a token. The result
/// may be empty. Returns `None` if the document is not a key set.
pub(super) fn verification_keys(document: &[u8]) -> Option<JwkSet> {
    #[derive(Deserialize)]
    struct Listed {
        keys: Vec<Value>,
    }
    // One key of an unknown type must not hide the others (RFC 7517, section 5).
    let listed: Listed = parse_json(document)?;
    let keys = listed
        .keys
        .into_iter()
        .filter_map(|key| serde_json::from_value(key).ok());
    Some(JwkSet {
        keys: keys.filter(verifies_signatures).collect(),
    })
}

/// Parses a provider's JSON document. A byte-order mark is ignored, as RFC 8259 permits: some issuers are
/// static files, and editors on Windows add one.
pub(super) fn parse_json<T: DeserializeOwned>(document: &[u8]) -> Option<T> {
    serde_json::from_str(&kms_text::decode(document).ok()?).ok()
}

fn verifies_signatures(key: &Jwk) -> bool {
    let is_for_signatures =
        |operation: &KeyOperations| matches!(operation, KeyOperations::Sign | KeyOperations::Verify);
    let operations = key.common.key_operations.as_ref();
    matches!(
        key.algorithm,
        AlgorithmParameters::RSA(_) | AlgorithmParameters::EllipticCurve(_)
    ) && matches!(key.common.public_key_use, None | Some(PublicKeyUse::Signature))
        && operations.is_none_or(|operations| operations.iter().any(is_for_signatures))
}

/// The keys of a set that can verify a token, as JSON for storage. Returns `None` if there are none.
pub(crate) fn usable_keys(key_set: &str) -> Option<String> {
    let set = verification_keys(key_set.as_bytes()).filter(|set| !set.keys.is_empty())?;
    serde_json::to_string(&set).ok()
}

/// Reads a stored key set.
pub(super) fn read_keys(key_set: &str) -> Result<JwkSet, TokenError> {
    serde_json::from_str(key_set).map_err(|_| TokenError::invalid("The provider's keys cannot be read"))
}
