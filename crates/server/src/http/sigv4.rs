//! Verifies AWS Signature Version 4. Only signatures in the Authorization header are accepted.
//!
//! [`fast_path`] verifies requests in the form that SDKs send. All others go to the library
//! `scratchstack-aws-signature`. The library's defaults are too lenient for this service, and are tightened
//! as follows:
//!
//! - It does not require `X-Amz-Target` to be signed, so a signature for DescribeKey would also be valid for
//!   ScheduleKeyDeletion. [`verify()`] requires `host`, `x-amz-date`, `x-amz-target`, every other `x-amz-*`
//!   header and any `content-type` to be signed.
//! - It accepts presigned URLs. `request.rs` rejects a signature in the query string, and [`auth_headers`]
//!   requires the Authorization header.
//! - It sorts `name=value` pairs as whole strings. [`fast_path`] sorts by name, as specified.
//! - It uses the first of repeated headers and the last of repeated parameters. [`auth_headers`] rejects
//!   both.
//! - It falls back to the Date header. [`auth_headers`] accepts only X-Amz-Date.
//! - It allows 15 minutes of clock skew. [`auth_headers`] allows 5, by the node's clock.
//! - Versions after 0.11.4 trust `x-amz-content-sha256: UNSIGNED-PAYLOAD`. [`verify()`] requires that header
//!   to hold the body's hash.
//! - It ignores session tokens. [`auth_headers`] requires one exactly for temporary access keys, and
//!   `service/sessions.rs` decrypts it.
//! - It logs the expected signature at trace level. Cargo.toml compiles out the `log` crate's trace calls.
//! - It reads a body of any length. `body.rs` reads the body first, within limits.
//!
//! The library has no replay protection, so anyone who captured a request could resend it for five minutes.
//! [`replays`] adds that protection.

mod auth_headers;
mod fast_path;
mod presented_request;
mod query_string;
mod replays;
mod signing_keys;
#[cfg(test)]
mod tests;
mod verify;

pub(crate) use auth_headers::{AuthHeaders, parse_auth_headers, scope_region, scope_service};
pub(crate) use presented_request::PresentedRequest;
pub(crate) use replays::ReplayGuard;
pub(crate) use signing_keys::{KeyScope, MalformedSecret, SigningKey, SigningKeys};
pub(crate) use verify::{Signed, verify};

/// The AWS service that a request is for, as named in its credential scope.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum AwsService {
    /// KMS, over AWS JSON.
    Kms,
    /// STS, over the query protocol.
    Sts,
    /// IAM, over the query protocol.
    Iam,
    /// CloudTrail, over AWS JSON.
    CloudTrail,
}

impl AwsService {
    /// Returns the service's name in a credential scope.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Kms => "kms",
            Self::Sts => "sts",
            Self::Iam => "iam",
            Self::CloudTrail => "cloudtrail",
        }
    }

    /// Whether the service uses AWS JSON rather than the query protocol.
    pub(crate) const fn is_json(self) -> bool {
        matches!(self, Self::Kms | Self::CloudTrail)
    }
}
