//! Hashes the canonical form of a request.

use aws_lc_rs::digest::{SHA256, digest};
use http::HeaderMap;
use http::request::Parts;

/// The length of a usual canonical request without the values of its headers.
const USUAL_FRAME_BYTES: usize = 512;

/// Returns the hash of the canonical request, in lower-case hex.
///
/// `query` must be canonical, `signed_headers` sorted, and `body_sha256` in lower-case hex. The path is not
/// normalized, because the API accepts only `/`.
pub(super) fn hash(parts: &Parts, query: &str, signed_headers: &[&str], body_sha256: &[u8]) -> [u8; 64] {
    // AWS-LC hashes one buffer much faster than its many short pieces.
    let value_bytes: usize = parts.headers.values().map(|value| value.len()).sum();
    let mut request = Vec::with_capacity(USUAL_FRAME_BYTES + value_bytes);

    for line in [parts.method.as_str(), parts.uri.path(), query] {
        request.extend_from_slice(line.as_bytes());
        request.push(b'\n');
    }
    for name in signed_headers {
        append_header(&mut request, name, &parts.headers);
    }
    request.push(b'\n');

    let names = signed_headers.iter().map(|name| name.as_bytes());
    append_joined(&mut request, names, b';');
    request.push(b'\n');
    request.extend_from_slice(body_sha256);

    sha256_hex(&request)
}

/// Appends a header's line, with repeated values joined by commas. An absent header counts as empty, because
/// some HTTP libraries and proxies drop empty headers.
fn append_header(request: &mut Vec<u8>, name: &str, headers: &HeaderMap) {
    request.extend_from_slice(name.as_bytes());
    request.push(b':');
    for (index, value) in headers.get_all(name).iter().enumerate() {
        if index > 0 {
            request.push(b',');
        }
        append_value(request, value.as_bytes());
    }
    request.push(b'\n');
}

/// Appends a header's value without surrounding spaces, and with one space for each run of spaces.
fn append_value(request: &mut Vec<u8>, value: &[u8]) {
    // A session token has thousands of bytes, and `contains` examines several at a time.
    if !value.contains(&b' ') {
        return request.extend_from_slice(value);
    }

    let words = value.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    append_joined(request, words, b' ');
}

fn append_joined<'a>(request: &mut Vec<u8>, items: impl Iterator<Item = &'a [u8]>, separator: u8) {
    for (index, item) in items.enumerate() {
        if index > 0 {
            request.push(separator);
        }
        request.extend_from_slice(item);
    }
}

/// Returns the SHA-256 hash of `bytes` in lower-case hex.
pub(super) fn sha256_hex(bytes: &[u8]) -> [u8; 64] {
    let mut hex = [0; 64];
    let encoded = base16ct::lower::encode(digest(&SHA256, bytes).as_ref(), &mut hex);
    debug_assert!(encoded.is_ok());
    hex
}
