//! Verifies a request's signature with a signing key.

use super::auth_headers::{AuthHeaders, at_ms, check_clock_skew};
use super::{AwsService, SigningKey, fast_path};
use crate::errors::OperationError;
use crate::http::refusal::Refusal;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderName, Request};
use kms_domain::KmsError;
use kms_domain::vocabulary::{RegionName, Timestamp};
use scratchstack_aws_signature::{
    GetSigningKeyRequest, GetSigningKeyResponse, KSigningKey, SignatureError, SignatureOptions,
    VecSignedHeaderRequirements, service_for_signing_key_fn, sigv4_validate_request,
};
use std::sync::LazyLock;
use tower::BoxError;

static CONTENT_SHA256: HeaderName = HeaderName::from_static("x-amz-content-sha256");

/// The headers that an AWS JSON request must sign: its operation, its host and its date.
static SIGNED_FOR_KMS: LazyLock<VecSignedHeaderRequirements> = LazyLock::new(|| {
    VecSignedHeaderRequirements::new(
        &["host", "x-amz-date", "x-amz-target"],
        &["content-type"],
        &["x-amz-"],
    )
});

/// The headers that a query request must sign. Its operation is in the body or the query string, which are
/// always signed.
static SIGNED_FOR_QUERY: LazyLock<VecSignedHeaderRequirements> = LazyLock::new(|| {
    VecSignedHeaderRequirements::new(&["host", "x-amz-date"], &["content-type"], &["x-amz-"])
});

/// A request whose signature has been verified.
pub(crate) struct Signed<'a> {
    pub(crate) parts: &'a Parts,
    pub(crate) body: Bytes,
}

/// Verifies the signature in `auth`, comparing it in constant time.
///
/// # Errors
/// If the signature is wrong or omits a required header, or the declared hash does not match the body.
pub(crate) async fn verify<'a>(
    parts: &'a Parts,
    body: Bytes,
    auth: &AuthHeaders,
    region: &RegionName,
    key: &SigningKey,
    now: Timestamp,
) -> Result<Signed<'a>, Refusal> {
    check_clock_skew(auth.signed_at, now)?;
    let body_sha256 = fast_path::sha256_hex(&body);
    check_payload_hash(&parts.headers, &body_sha256)?;
    let expected = Expected::of(auth.service, region, now);
    if !fast_path::signature_matches(parts, &body_sha256, auth, &expected, &key.for_fast_path) {
        // Boxed, because this rarely used future would otherwise enlarge that of every request.
        Box::pin(verify_as(parts.clone(), body.clone(), &expected, key.for_library)).await?;
    }
    Ok(Signed { parts, body })
}

/// The scope, required headers and time against which a signature is verified.
pub(super) struct Expected<'a> {
    pub(super) region: &'a str,
    pub(super) service: &'a str,
    pub(super) required: &'a VecSignedHeaderRequirements,
    pub(super) now: Timestamp,
}

impl<'a> Expected<'a> {
    /// Returns the expectations for a request to `service` in `region`.
    pub(super) fn of(service: AwsService, region: &'a RegionName, now: Timestamp) -> Self {
        Self {
            region: region.as_str(),
            service: service.as_str(),
            required: match service {
                AwsService::Kms | AwsService::CloudTrail => &SIGNED_FOR_KMS,
                AwsService::Sts | AwsService::Iam => &SIGNED_FOR_QUERY,
            },
            now,
        }
    }
}

/// Verifies a signature with the library.
pub(super) async fn verify_as(
    parts: Parts,
    body: Bytes,
    expected: &Expected<'_>,
    key: KSigningKey,
) -> Result<(), Refusal> {
    // Defined outside the call below, where the compiler would infer that the closure is only `FnOnce`.
    let signing_key = move |_: GetSigningKeyRequest| {
        std::future::ready(
            GetSigningKeyResponse::builder()
                .signing_key(key)
                .build()
                .map_err(BoxError::from),
        )
    };
    let mut keys = service_for_signing_key_fn(signing_key);
    let options = SignatureOptions {
        s3: false,
        url_encode_form: false,
    };
    let verified = sigv4_validate_request(
        Request::from_parts(parts, body),
        expected.region,
        expected.service,
        &mut keys,
        at_ms(expected.now.0),
        expected.required,
        options,
    )
    .await;
    verified.map(drop).map_err(|error| refusal(&error))
}

/// Converts the library's error. Its messages copy AWS's and quote only the caller's own headers and scope,
/// so they are passed on.
fn refusal(error: &BoxError) -> Refusal {
    match error.downcast_ref::<SignatureError>() {
        Some(SignatureError::SignatureDoesNotMatch(text)) => {
            Refusal::Mismatch(text.clone().unwrap_or_default())
        }
        Some(SignatureError::MissingAuthenticationToken(_)) => Refusal::Unsigned,
        Some(
            SignatureError::IncompleteSignature(text)
            | SignatureError::MalformedQueryString(text)
            | SignatureError::InvalidURIPath(text),
        ) => Refusal::Incomplete(text.clone()),
        _ => {
            tracing::error!(%error, "a signature could not be verified");
            let text = "the signature could not be verified".to_owned();
            Refusal::Operation(OperationError::Kms(KmsError::Internal(text)))
        }
    }
}

/// Checks that a declared body hash matches the body. S3's `UNSIGNED-PAYLOAD` and streaming values are
/// rejected, because they would leave the call's parameters unsigned.
fn check_payload_hash(headers: &HeaderMap, body_sha256: &[u8]) -> Result<(), Refusal> {
    match headers.get(&CONTENT_SHA256) {
        None => Ok(()),
        Some(declared) if declared.as_bytes() == body_sha256 => Ok(()),
        Some(_) => Err(Refusal::Mismatch(
            "The 'x-amz-content-sha256' header is not the SHA-256 of the request's body.".to_owned(),
        )),
    }
}
