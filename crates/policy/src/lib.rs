//! Parses AWS policy documents and evaluates requests against them.
//!
//! The crate is pure: it uses no clock, randomness or IO, and knows nothing about the service's state.
//! [`Document::parse`] validates and compiles a policy once. [`decide()`] evaluates a request against the
//! policies that apply to it.
//!
//! Two rules keep evaluation fail-closed:
//!
//! - If a condition cannot be evaluated, an Allow does not apply and a Deny does.
//! - The parser rejects any document in which a Deny could be lost. Duplicate members, unknown operators and
//!   values that no request can match are errors, where a lenient parser would skip them.

#![forbid(unsafe_code)]

mod action;
mod action_groups;
mod arn;
mod assumptions;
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
mod reach;
mod renaming;
mod request;
mod session_arn;
mod statement;
mod template;
#[cfg(test)]
mod tests;
mod web_identity;
mod wildcard;

pub use action_groups::{ActionGroups, ActionList, ActionSet, positions};
pub use assumptions::{Assumptions, Candidate};
pub use check::{Environment, FINDINGS_MAX, Finding, Impact, KeyValues, Problem, check};
pub use decide::decide;
pub use decision::{Decision, Layer, Reason, Statement};
pub use document::{Document, Kind, counted_length};
pub use malformed::Malformed;
pub use principal::PrincipalName;
pub use renaming::{with_principals, without_empty_principal_lists};
pub use request::{Caller, CallerKind, Fact, Facts, Grantee, Policies, Request, ResourcePolicy, Services};
pub use session_arn::SessionArn;
