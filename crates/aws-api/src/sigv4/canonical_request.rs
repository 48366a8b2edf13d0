//! Hashes the canonical form of a request, in one pass and without copying its headers.

use http::HeaderMap;
use http::request::Parts;
use sha2::{Digest, Sha256};

/// Returns the hash of the canonical request, in lower-case hex.
///
/// `query` must be canonical, `signed_headers` sorted, and `body_sha256` in lower-case hex. The path is not
/// normalized, because the API accepts only `/`.
pub(super) fn hash(parts: &Parts, query: &str, signed_headers: &[&str], body_sha256: &[u8]) -> [u8; 64] {
    let mut hasher = Sha256::new();
    for line in [parts.method.as_str(), parts.uri.path(), query] {
        hasher.update(line.as_bytes());
        hasher.update(b"\n");
    }
    for name in signed_headers {
        append_header(&mut hasher, name, &parts.headers);
    }
    hasher.update(b"\n");
    append_joined(
        &mut hasher,
        signed_headers.iter().map(|name| name.as_bytes()),
        b";",
    );
    hasher.update(b"\n");
    hasher.update(body_sha256);
    to_hex(hasher.finalize().into())
}

/// Appends a header's line, with repeated values joined by commas. An absent header counts as empty, because
/// some HTTP libraries and proxies drop empty headers.
fn append_header(hasher: &mut Sha256, name: &str, headers: &HeaderMap) {
    hasher.update(name.as_bytes());
    hasher.update(b":");
    for (index, value) in headers.get_all(name).iter().enumerate() {
        if index > 0 {
            hasher.update(b",");
        }
        append_value(hasher, value.as_bytes());
    }
    hasher.update(b"\n");
}

/// Appends a header's value without surrounding spaces, and with one space for each run of spaces.
fn append_value(hasher: &mut Sha256, value: &[u8]) {
    let words = value.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    append_joined(hasher, words, b" ");
}

fn append_joined<'a>(hasher: &mut Sha256, items: impl Iterator<Item = &'a [u8]>, separator: &[u8]) {
    for (index, item) in items.enumerate() {
        if index > 0 {
            hasher.update(separator);
        }
        hasher.update(item);
    }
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
