//! Verifies requests in the form that SDKs send, in one pass over their bytes.
//!
//! This path can only accept a request. Anything else goes to the library, which also produces the error
//! messages.

use super::verify::Expected;
use super::{AuthHeaders, query_string};
use aws_lc_rs::hmac;
use http::HeaderMap;
use http::request::Parts;
use scratchstack_aws_signature::{KSigningKey, SignedHeaderRequirements};
use std::fmt::Write;

/// The typical size of a canonical request, used as its buffer's capacity.
const CANONICAL_BYTES_USUAL: usize = 1 << 10;

/// Whether the signature is correct for this request. `body_sha256` is the body's hash in lower-case hex.
pub(super) fn signature_matches(
    parts: &Parts,
    body_sha256: &str,
    auth: &AuthHeaders,
    expected: &Expected<'_>,
    key: &KSigningKey,
) -> bool {
    let signed = || {
        let canonical = canonical(parts, body_sha256, auth, expected)?;
        let date = parts.headers.get("x-amz-date")?.to_str().ok()?;
        let to_sign = format!(
            "AWS4-HMAC-SHA256\n{date}\n{}/{}/{}/aws4_request\n{}",
            date.get(..8)?,
            expected.region,
            expected.service,
            sha256_hex(canonical.as_bytes())
        );
        Some((to_sign, signature_bytes(&auth.signature)?))
    };
    signed().is_some_and(|(to_sign, signature)| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_ref());
        hmac::verify(&key, to_sign.as_bytes(), &signature).is_ok()
    })
}

/// Builds the canonical request. Returns `None` if the path or a header needs normalizing, or a required
/// header is not signed.
fn canonical(
    parts: &Parts,
    body_sha256: &str,
    auth: &AuthHeaders,
    expected: &Expected<'_>,
) -> Option<String> {
    let names: Vec<&str> = auth.signed_headers.split(';').collect();
    let in_order = names.is_sorted_by(|before, name| before < name);
    if parts.uri.path() != "/" || !in_order || !covers(&names, expected.required, &parts.headers) {
        return None;
    }
    let mut canonical = String::with_capacity(CANONICAL_BYTES_USUAL);
    let query = parts.uri.query().map(query_string::canonical).unwrap_or_default();
    writeln!(canonical, "{}\n/\n{query}", parts.method).ok()?;
    for name in names {
        let mut values = parts.headers.get_all(name).iter();
        let value = values.next()?.to_str().ok()?;
        let is_canonical = value.trim() == value && !value.contains("  ") && !value.contains('\t');
        if values.next().is_some() || !is_canonical {
            return None;
        }
        writeln!(canonical, "{name}:{value}").ok()?;
    }
    write!(canonical, "\n{}\n{body_sha256}", auth.signed_headers).ok()?;
    Some(canonical)
}

/// Whether `signed`, which must be sorted, includes every header that has to be signed.
fn covers(signed: &[&str], required: &impl SignedHeaderRequirements, headers: &HeaderMap) -> bool {
    let is_signed = |name: &str| signed.binary_search(&name).is_ok();
    let must_be_signed = |name: &str| {
        let has_prefix = |prefix: &str| name.starts_with(prefix);
        required.if_in_request().iter().any(|other| other == name)
            || required.prefixes().iter().any(|prefix| has_prefix(prefix))
    };
    let mut present = headers.keys().map(|name| name.as_str());
    required.always_present().iter().all(|name| is_signed(name))
        && present.all(|name| !must_be_signed(name) || is_signed(name))
}

/// Returns the SHA-256 hash of `bytes` in lower-case hex.
pub(super) fn sha256_hex(bytes: &[u8]) -> String {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes);
    base16ct::lower::encode_string(digest.as_ref())
}

/// Decodes a signature of 64 lower-case hexadecimal digits.
pub(super) fn signature_bytes(hex: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    base16ct::lower::decode(hex, &mut bytes).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::signature_bytes;

    #[test]
    fn signature_is_32_pairs_of_lower_case_hex_digits() {
        for (pair, byte) in [
            ("00", Some(0)),
            ("af", Some(0xaf)),
            ("Af", None),
            ("+f", None),
            ("f+", None),
            ("++", None),
            ("-0", None),
            (" f", None),
            ("0x", None),
            ("é", None),
        ] {
            assert_eq!(
                signature_bytes(&pair.repeat(32)),
                byte.map(|byte| [byte; 32]),
                "{pair}"
            );
        }
        for length in [0, 62, 63, 65, 66] {
            assert_eq!(signature_bytes(&"0".repeat(length)), None, "{length}");
        }
    }
}
