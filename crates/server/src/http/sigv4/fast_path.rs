//! Verifies requests in the form that SDKs send, in one pass over their bytes.
//!
//! This path can only accept a request. Anything else goes to the library, which also produces the error
//! messages.

use super::auth_headers::X_AMZ_DATE;
use super::verify::Expected;
use super::{AuthHeaders, query_string};
use aws_lc_rs::hmac;
use http::HeaderMap;
use http::request::Parts;
use scratchstack_aws_signature::SignedHeaderRequirements;
use sha2::{Digest, Sha256};

/// Whether the signature is correct for this request. `body_sha256` is the body's hash in lower-case hex.
pub(super) fn signature_matches(
    parts: &Parts,
    body_sha256: &[u8],
    auth: &AuthHeaders,
    expected: &Expected<'_>,
    key: &hmac::Key,
) -> bool {
    let to_sign = || {
        let canonical = hash_canonical(parts, body_sha256, auth, expected)?;
        let date = parts.headers.get(&X_AMZ_DATE)?.as_bytes();
        let text: [&[u8]; 10] = [
            b"AWS4-HMAC-SHA256\n",
            date,
            b"\n",
            date.get(..8)?,
            b"/",
            expected.region.as_bytes(),
            b"/",
            expected.service.as_bytes(),
            b"/aws4_request\n",
            &canonical,
        ];
        Some(text.concat())
    };
    to_sign().is_some_and(|to_sign| hmac::verify(key, &to_sign, &auth.signature).is_ok())
}

/// Returns the hash of the canonical request, in hex. Returns `None` if the path or a header needs
/// normalizing, or a required header is not signed.
fn hash_canonical(
    parts: &Parts,
    body_sha256: &[u8],
    auth: &AuthHeaders,
    expected: &Expected<'_>,
) -> Option<[u8; 64]> {
    let mut names = Vec::with_capacity(parts.headers.keys_len());
    names.extend(auth.signed_headers.split(';'));
    let in_order = names.is_sorted_by(|before, name| before < name);
    if parts.uri.path() != "/" || !in_order || !covers(&names, expected.required, &parts.headers) {
        return None;
    }
    let mut hash = Sha256::new();
    let mut append = |pieces: [&[u8]; 4]| pieces.iter().for_each(|piece| hash.update(piece));
    let query = parts.uri.query().map(query_string::canonical).unwrap_or_default();
    append([
        parts.method.as_str().as_bytes(),
        b"\n/\n",
        query.as_bytes(),
        b"\n",
    ]);
    for name in names {
        let mut values = parts.headers.get_all(name).iter();
        let value = values.next()?.as_bytes();
        if values.next().is_some() || !is_canonical(value) {
            return None;
        }
        append([name.as_bytes(), b":", value, b"\n"]);
    }
    append([b"\n", auth.signed_headers.as_bytes(), b"\n", body_sha256]);
    Some(to_hex(hash.finalize().into()))
}

/// Whether a header's value consists of visible ASCII words that are separated by single spaces.
fn is_canonical(value: &[u8]) -> bool {
    let is_word = |word: &[u8]| !word.is_empty() && word.iter().all(u8::is_ascii_graphic);
    value.is_empty() || value.split(|byte| *byte == b' ').all(is_word)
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
pub(super) fn sha256_hex(bytes: &[u8]) -> [u8; 64] {
    to_hex(Sha256::digest(bytes).into())
}

fn to_hex(digest: [u8; 32]) -> [u8; 64] {
    let mut hex = [0; 64];
    let encoded = base16ct::lower::encode(&digest, &mut hex);
    debug_assert!(encoded.is_ok());
    hex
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
