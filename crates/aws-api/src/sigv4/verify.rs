//! Verifies a request's signature with a signing key.

use super::auth_headers::{AuthHeaders, signed_date};
use super::{AwsService, Presigned, SigningKey, canonical_request, query_string, signing_time};
use crate::refusal::Refusal;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName};
use kms_domain::vocabulary::Timestamp;

static CONTENT_SHA256: HeaderName = HeaderName::from_static("x-amz-content-sha256");

/// AWS's message for a wrong signature.
const MISMATCH: &str = "The request signature we calculated does not match the signature you provided. \
                        Check your AWS Secret Access Key and signing method. \
                        Consult the service documentation for details.";

/// A request whose signature has been verified.
#[derive(Clone)]
pub(crate) struct Signed<'a> {
    pub(crate) parts: &'a Parts,
    pub(crate) body: Bytes,
}

/// Verifies the signature in `auth`, comparing it in constant time.
///
/// # Errors
/// If the signature is wrong, has expired or omits a required header.
pub(crate) fn verify<'a>(
    parts: &'a Parts,
    body: Bytes,
    auth: &AuthHeaders,
    key: &SigningKey,
    now: Timestamp,
) -> Result<Signed<'a>, Refusal> {
    signing_time::check_clock_skew(auth.signed_at, Presigned::of(parts), now)?;

    // The signature must cover the body that has arrived, whatever x-amz-content-sha256 declares.
    let body_sha256 = canonical_request::sha256_hex(&body);
    let mut signed_headers: Vec<&str> = Vec::with_capacity(parts.headers.keys_len());
    signed_headers.extend(auth.signed_headers.split(';'));
    signed_headers.sort_unstable();

    let result = check_signed_headers(&signed_headers, auth.service)
        .and_then(|()| check_signature(parts, &signed_headers, &body_sha256, &auth.signature, key));
    if let Err(refusal) = result {
        // Neither a stray `%` nor a wrong declared hash invalidates a signature, but each is a likely cause.
        query_string::check_escapes(parts.uri.query().unwrap_or_default())?;
        check_declared_hash(&parts.headers, &body_sha256)?;
        return Err(refusal);
    }
    Ok(Signed { parts, body })
}

/// Checks that `signed`, which must be sorted, names every header that has to be signed, and none twice.
///
/// The other headers need no signature. The time is part of the string to sign, a session token is valid only
/// for its own access key, and `content-type` only selects a service, which must be that of the signed scope.
fn check_signed_headers(signed: &[&str], service: AwsService) -> Result<(), Refusal> {
    if !signed.contains(&"host") {
        return Err(Refusal::Mismatch(
            "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.".to_owned(),
        ));
    }

    // Otherwise a signature for DescribeKey would also be valid for ScheduleKeyDeletion. The query protocol has
    // its operation in the body or the query string, which are always signed.
    if service.is_json() && !signed.contains(&"x-amz-target") {
        return Err(Refusal::Mismatch(
            "'x-amz-target' must be a 'SignedHeader' in the AWS Authorization.".to_owned(),
        ));
    }

    // Repeating a name would make the node hash a long value thousands of times.
    if !signed.is_sorted_by(|before, name| before < name) {
        return Err(mismatch());
    }
    Ok(())
}

/// Checks a signature that covers `signed_headers`, which must be sorted.
pub(super) fn check_signature(
    parts: &Parts,
    signed_headers: &[&str],
    body_sha256: &[u8],
    signature: &[u8; 32],
    key: &SigningKey,
) -> Result<(), Refusal> {
    let date = signed_date(&parts.headers)?;
    let matches_with = |query: &str| {
        let request_hash = canonical_request::hash(parts, query, signed_headers, body_sha256);
        key.verifies(date.as_bytes(), &request_hash, signature)
    };
    let presigned = Presigned::of(parts).map(|presigned| presigned.signed_query.as_str());
    let query = presigned
        .or(parts.uri.query())
        .map(query_string::canonical)
        .unwrap_or_default();
    if matches_with(&query) {
        return Ok(());
    }
    // Both orders cover the same parameters, so accepting either does not weaken the signature.
    match query_string::sorted_as_pairs(&query) {
        Some(reordered) if matches_with(&reordered) => Ok(()),
        _ => Err(mismatch()),
    }
}

fn mismatch() -> Refusal {
    Refusal::Mismatch(MISMATCH.to_owned())
}

/// Explains a wrong signature whose request declares the hash of another body, or S3's `UNSIGNED-PAYLOAD`.
fn check_declared_hash(headers: &HeaderMap, body_sha256: &[u8]) -> Result<(), Refusal> {
    match headers.get(&CONTENT_SHA256) {
        Some(declared) if !declared.is_empty() && declared.as_bytes() != body_sha256 => {
            Err(Refusal::Mismatch(
                "The 'x-amz-content-sha256' header is not the SHA-256 of the request's body.".to_owned(),
            ))
        }
        _ => Ok(()),
    }
}
