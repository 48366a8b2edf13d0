//! Names of condition keys.

use crate::Malformed;
use crate::malformed::quoted;

/// A condition key in lower case, as requests are asked for it.
///
/// What names the key itself is ASCII. Behind that, as in `aws:PrincipalTag/…` and `kms:EncryptionContext:…`, stands what users
/// chose, in any letters.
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
