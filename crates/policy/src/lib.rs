//! Policy documents as AWS writes them, and what they decide.
//!
//! Pure: bytes of documents in, decisions out; no clock, no randomness, no IO, and nothing of this service's own state.
//! [`Document::parse`] checks a text and compiles it, once; [`decide()`] asks the documents that bear on a request.
//!
//! Two rules stand above all others here. What cannot be evaluated denies, inside a Deny too. And no text is accepted in which
//! a Deny gets lost: a member that stands twice, an operator that nobody knows, a value that no request could ever match are
//! refused with their place, where a lenient reader would go on without them.

#![forbid(unsafe_code)]

mod action;
mod arn;
mod budget;
mod check;
mod condition;
mod decide;
mod decision;
mod document;
mod elements;
mod json;
mod key_policy;
mod malformed;
mod principal;
mod principals;
mod renaming;
mod request;
mod session_arn;
mod statement;
mod template;
#[cfg(test)]
mod tests;
mod web_identity;
mod wildcard;

pub use check::{Environment, Finding, KeyValues, Problem, check};
pub use decide::decide;
pub use decision::{Decision, Layer, Reason, Statement};
pub use document::{Document, Kind, counted_length};
pub use malformed::Malformed;
pub use principal::PrincipalName;
pub use renaming::{with_principals, without_empty_principal_lists};
pub use request::{Caller, CallerKind, Fact, Facts, Grantee, Policies, Request, ResourcePolicy, Services};
pub use session_arn::SessionArn;
