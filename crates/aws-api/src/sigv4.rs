//! Verifies AWS Signature Version 4. Only GetCallerIdentity may be [`presigned`].
//!
//! 1. [`auth_headers`] checks the format, scope and age of the authentication headers, before the body is
//!    read. It requires a session token exactly for temporary access keys.
//! 2. [`signing_keys`] derives the key for the signature's day, region and service.
//! 3. [`verify()`] checks the signature over the [`canonical_request`]. It must cover the body, `host` and
//!    `x-amz-target`.
//! 4. [`replays`] lets each signature make one change. SigV4 itself would let anyone who captured a request
//!    resend it for five minutes.
//!
//! Clients are written against AWS, so the verifier refuses a request only if AWS does, or to prevent a specific
//! harm. `docs/reference/http.md` gives the reason for each refusal, and a new one needs a row there.
//!
//! [`presented_request`] applies S3's rules to the requests that services present to ActForCaller.
//!
//! The tests compare the verifier with AWS's test vectors and with the library `scratchstack-aws-signature`.

mod auth_headers;
mod canonical_request;
mod presented_request;
mod presigned;
mod query_string;
mod replays;
mod signing_keys;
mod signing_time;
#[cfg(test)]
mod tests;
mod verify;

pub(crate) use auth_headers::{AuthHeaders, parse_auth_headers, scope_region, scope_service};
pub(crate) use presented_request::PresentedRequest;
pub(crate) use presigned::Presigned;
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
