//! Names of condition keys.

use crate::Malformed;
use crate::malformed::quoted;

/// Validates a condition key and returns it in lower case, the form used for lookups.
///
/// The key's own name must be ASCII. A user-chosen suffix, as in `aws:PrincipalTag/…` and
/// `kms:EncryptionContext:…`, may contain any characters.
pub(crate) fn key_name(name: &str) -> Result<String, Malformed> {
    let reject = |why: &str| Err(Malformed::new(format!("{} {why}", quoted(name))));
    let Some((service, remainder)) = name.split_once(':') else {
        return reject("is not a valid condition key: use service:Name, such as aws:SourceIp");
    };
    let (own, chosen) = remainder.split_at(remainder.find([':', '/']).unwrap_or(remainder.len()));
    if service.is_empty() || own.is_empty() || matches!(chosen, ":" | "/") {
        return reject("is not a valid condition key: part of its name is missing");
    }
    if !service.chars().chain(own.chars()).all(|c| c.is_ascii_graphic()) {
        return reject("is not a valid condition key: its name contains white space or non-ASCII characters");
    }
    Ok(name.to_lowercase())
}
