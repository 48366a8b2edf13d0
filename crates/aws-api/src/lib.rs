//! The listener for AWS clients: AWS JSON 1.1 for KMS and CloudTrail, and the query protocol for IAM and STS,
//! signed with SigV4, over HTTP/1.1 or HTTP/2.
//!
//! This crate translates messages, identities and errors. It contains no business rules.
//! docs/reference/http.md describes it for callers. `listener`, `connection` and `body` are in `kms-transport`.
//!
//! ```text
//! listener ─> connection ─> console                                the web console's static files
//!                            │
//!                           api ─> request, sigv4::auth_headers   check the headers, before any lookup
//!                            ├──> authenticate                    look up the access key
//!                            ├──> body                            read the body, within limits
//!                            ├──> sigv4::verify                   verify the signature
//!                            ├──> forwarding                      requests signed for another region
//!                            ├──> kms ─> json ─> operations       AWS JSON
//!                            ├──> batch ─> json ─> operations     the batch operations
//!                            ├──> cloudtrail                      LookupEvents
//!                            └──> query ─> iam, sts               forms and XML
//! ```

#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
mod authenticate;
mod batch;
mod cloudtrail;
mod console;
mod failed_tokens;
mod forwarding;
mod home_region;
mod json;
mod kms;
#[doc(hidden)]
pub mod parsers;
mod query;
mod refusal;
mod request;
mod sigv4;
mod sts;

pub use api::{AwsApi, Balancing};
pub use authenticate::Authenticator;
pub use console::WithConsole;
pub use forwarding::RegionForwarder;
