//! Verifies a request that a caller signed for another service. The service presents it to ActForCaller as
//! proof that it acts for that caller.
//!
//! The input is the head of an HTTP/1.1 request: a line such as `PUT /bucket/object`, then one header per
//! line. The signature follows S3's rules: the path is signed as sent, and the body by the hash that the
//! caller declares. See <https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html>.

use super::auth_headers::signature_bytes;
use super::canonical_request::sha256_hex;
use super::{SigningKey, query_string, signing_time};
use kms_crypto::SecretBytes;
use kms_iam::{SignatureClaims, SignedRequest};
use std::collections::BTreeMap;

const BODY_HASH: &str = "x-amz-content-sha256";

/// Headers that would be ambiguous if they were repeated.
const AT_MOST_ONCE: [&str; 5] = [
    "authorization",
    "host",
    "x-amz-date",
    "x-amz-security-token",
    BODY_HASH,
];

/// The most headers that a request may have. No service needs more.
const HEADERS_MAX: usize = 200;

/// The parsed head of a request, before its signature has been verified.
pub(crate) struct PresentedRequest<'a> {
    method: &'a str,
    target: &'a str,
    /// The values of each header, in the order in which they were sent.
    headers: BTreeMap<String, Vec<&'a str>>,
    signed_headers: &'a str,
    signature: &'a str,
    claims: SignatureClaims<'a>,
}

impl<'a> SignedRequest<'a> for PresentedRequest<'a> {
    fn read(text: &'a str) -> Option<Self> {
        let mut lines = text.lines();
        let mut request_line = lines.next()?.split(' ');
        let method = request_line.next()?;
        let target = request_line.next()?;

        let mut headers: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (index, line) in lines.take_while(|line| !line.is_empty()).enumerate() {
            let (name, value) = line.split_once(':')?;
            let name = name.to_ascii_lowercase();
            let is_forbidden_repeat = AT_MOST_ONCE.contains(&name.as_str()) && headers.contains_key(&name);
            if index >= HEADERS_MAX || is_forbidden_repeat {
                return None;
            }
            headers.entry(name).or_default().push(value.trim());
        }

        let first = |name: &str| headers.get(name)?.first().copied();
        let authorization = first("authorization")?;
        let parameters = authorization.strip_prefix("AWS4-HMAC-SHA256 ")?;
        let parameter = |name: &str| {
            let mut given = parameters
                .split(',')
                .filter_map(|part| part.trim().split_once('='));
            given.find(|(given, _)| *given == name).map(|(_, value)| value)
        };

        let mut scope = parameter("Credential")?.split('/');
        let access_key = scope.next()?.parse().ok()?;
        let date = scope.next()?;
        let region = scope.next()?;
        let service = scope.next()?;
        let sent = first("x-amz-date")?;
        let signed_at = signing_time::parse(sent)?;
        let scope_end = (scope.next(), scope.next());
        if scope_end != (Some("aws4_request"), None) || !sent.starts_with(date) {
            return None;
        }

        Some(Self {
            method,
            target,
            signed_headers: parameter("SignedHeaders")?,
            signature: parameter("Signature")?,
            claims: SignatureClaims {
                access_key,
                token: first("x-amz-security-token"),
                region,
                service,
                signed_at,
            },
            headers,
        })
    }

    fn claims(&self) -> &SignatureClaims<'a> {
        &self.claims
    }

    fn is_signed_with(&self, secret: &SecretBytes) -> bool {
        let date = signing_time::scope_date(self.claims.signed_at);
        let Ok(key) = SigningKey::derive(secret, date, self.claims.region, self.claims.service) else {
            return false;
        };
        let Some(signature) = signature_bytes(self.signature) else {
            return false;
        };
        let Some(time) = self.signed_value("x-amz-date") else {
            return false;
        };
        let (path, query) = self.target.split_once('?').unwrap_or((self.target, ""));
        let matches_with = |query: &str| {
            self.canonical(path, query).is_some_and(|request| {
                key.verifies(time.as_bytes(), &sha256_hex(request.as_bytes()), &signature)
            })
        };
        matches_with(&query_string::canonical(query)) || matches_with(&query_string::sorted_as_sent(query))
    }
}

impl PresentedRequest<'_> {
    /// Builds the canonical request. Returns `None` unless the host, the date and the body's hash are signed.
    fn canonical(&self, path: &str, query: &str) -> Option<String> {
        let names: Vec<&str> = self.signed_headers.split(';').collect();
        let is_complete = ["host", "x-amz-date", BODY_HASH]
            .iter()
            .all(|name| names.contains(name));
        if !is_complete || names.len() > HEADERS_MAX {
            return None;
        }
        let mut canonical = format!("{}\n{path}\n{query}\n", self.method);
        for name in &names {
            canonical += &format!("{name}:{}\n", self.signed_value(name)?);
        }
        let body = self.signed_value(BODY_HASH)?;
        Some(format!("{canonical}\n{}\n{body}", self.signed_headers))
    }

    /// A header's canonical value: runs of spaces are collapsed, and repeated headers are joined by commas.
    fn signed_value(&self, name: &str) -> Option<String> {
        let collapse = |value: &&str| value.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
        let values: Vec<String> = self.headers.get(name)?.iter().map(collapse).collect();
        Some(values.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The GET Object example from AWS's documentation of Signature Version 4 for S3.
    const EXAMPLE: &str = "GET /test.txt HTTP/1.1\nHost: examplebucket.s3.amazonaws.com\nRange: bytes=0-9\n\
        x-amz-content-sha256: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\n\
        x-amz-date: 20130524T000000Z\n\
        Authorization: AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
        SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
        Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41\n\n";

    fn verifies(text: &str) -> bool {
        let secret = SecretBytes::copy_of(b"wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY");
        PresentedRequest::read(text).is_some_and(|shown| shown.is_signed_with(&secret))
    }

    #[test]
    fn documented_s3_example_verifies_only_when_unaltered() {
        assert!(verifies(EXAMPLE));
        for (what, other) in [
            ("GET", "PUT"),
            ("/test.txt", "/other.txt"),
            ("/test.txt", "/test.txt?a"),
            ("bytes=0-9", "bytes=0-99"),
            ("e3b0", "e3b1"),
            ("20130524T000000Z", "20130524T000001Z"),
            ("us-east-1/s3", "us-east-1/kms"),
            ("host;range;", "host;"),
            (";x-amz-date", ""),
            ("f0e8", "f0e9"),
            ("AKIAIOSFODNN7EXAMPLE", "x"),
        ] {
            assert!(!verifies(&EXAMPLE.replace(what, other)), "{what} -> {other}");
        }
        let repeated = EXAMPLE.replace("Range:", "host: evil\nRange:");
        assert!(!verifies(&repeated));
        for hostile in [
            "",
            "GET",
            "GET /\n:",
            "GET /\nauthorization: AWS4-HMAC-SHA256 Credential=////",
        ] {
            assert!(PresentedRequest::read(hostile).is_none(), "{hostile}");
        }
    }
}
