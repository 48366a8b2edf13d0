//! AWS clients as they are: AWS JSON 1.1 for KMS, the query protocol for IAM and for STS GetCallerIdentity, signed with SigV4, over
//! HTTP/1.1 and HTTP/2. Translates shapes, identities and errors; holds no rules. docs/reference/http.md is what callers see of it.
//!
//! ```text
//! listener ─> connection ─> api ─> request, sigv4::claim      headers only, before anything is read or looked up
//!                             ├──> authenticate               the access key that they name
//!                             ├──> body                       bounded
//!                             ├──> sigv4::verify
//!                             ├──> kms ─> json ─> operations  AWS JSON
//!                             ├──> cloudtrail                 LookupEvents of AWS CloudTrail
//!                             └──> query ─> iam, sts          forms and XML
//! ```

mod api;
mod authenticate;
mod body;
mod body_memory;
mod cloudtrail;
mod connection;
mod failed_tokens;
mod forwarding;
mod json;
mod kms;
mod listener;
mod open_connections;
#[doc(hidden)]
pub mod parsers;
mod query;
mod refusal;
mod request;
mod sigv4;
mod sts;

pub(crate) use api::AwsApi;
pub(crate) use authenticate::Authenticator;
pub(crate) use body::BodyLimits;
pub(crate) use forwarding::OtherRegions;
pub(crate) use kms::is_change;
pub(crate) use listener::Listening;
pub(crate) use query::percent_encoded;
pub(crate) use refusal::Refusal;
pub(crate) use sigv4::PresentedRequest;
