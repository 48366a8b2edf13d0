//! Who signed a request: AWS Signature Version 4 in the Authorization header, and nothing else.
//!
//! What is signed in the usual form is verified by [`usual`], and everything else by a library
//! (`scratchstack-aws-signature`): both judge alike. The library's defaults do not fit this protocol, so that each step here
//! is one of them shut out:
//!
//! | the library | here |
//! |---|---|
//! | does not ask that `X-Amz-Target` is signed: a signature of DescribeKey would do for ScheduleKeyDeletion | [`verify`]: `host`, `x-amz-date` and `x-amz-target` are signed, so is `content-type` if present, so is every `x-amz-*` |
//! | takes presigned queries | `request.rs` rejects a signature in the query, and the Authorization header is required ([`parse_auth_headers`]) |
//! | sorts `name=value` pairs as whole strings | [`usual`] sorts by name, as the specification says |
//! | takes the first of several headers, and the last of several parameters | [`parse_auth_headers`]: exactly one of each |
//! | falls back to the Date header | [`parse_auth_headers`]: X-Amz-Date only |
//! | accepts 15 minutes | [`parse_auth_headers`]: 5, by the node's clock |
//! | in versions after 0.11.4 takes `x-amz-content-sha256: UNSIGNED-PAYLOAD` at its word | [`verify`]: that header may only hold the body's hash |
//! | ignores session tokens | [`parse_auth_headers`]: there is one exactly with an access key of a session, and `service/sessions.rs` opens it |
//! | tells the expected signature at trace level | trace calls of the `log` crate are compiled out (Cargo.toml) |
//! | reads a body of any length | the body is read before, and bounded (`body.rs`) |
//!
//! What it does not know at all is [`replays`]: a signature is good for five minutes, and whoever has seen a request
//! could send it again.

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
pub(crate) use signing_keys::{KeyScope, MalformedSecret, SigningKeys};
pub(crate) use verify::{Signed, verify};

/// The service that a signature's scope names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum AwsService {
    /// AWS JSON.
    Kms,
    /// The query protocol.
    Sts,
    /// The same.
    Iam,
    /// AWS JSON.
    CloudTrail,
}

impl AwsService {
    /// As the scope spells it.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Kms => "kms",
            Self::Sts => "sts",
            Self::Iam => "iam",
            Self::CloudTrail => "cloudtrail",
        }
    }

    /// Whether it speaks AWS JSON, and XML else.
    pub(crate) const fn is_json(self) -> bool {
        matches!(self, Self::Kms | Self::CloudTrail)
    }
}
