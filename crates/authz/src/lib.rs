//! Authorization: decides whether a caller may perform an action on a resource.
//!
//! The crate is pure: it uses no clock, randomness or I/O. Each ruling lists its reasons and the rows that it
//! depended on ([`Ruling::guard`]), so the state machine can reject a command whose authorization has gone
//! stale. Key state and key usage are checked elsewhere.
//!
//! | Topic | Where |
//! |---|---|
//! | The authenticated caller | [`Caller`], created by the server |
//! | Identity-based policies, boundaries and session policies | `identity.rs` |
//! | Values of condition keys | `facts.rs`, [`Parameters`] |
//! | Submitted, stored and displayed key policies | [`key_policy`] |
//! | Grants | `grants.rs` |
//! | Order of evaluation | [`evaluate`]; `kms-policy` for the policies themselves |
//! | The conditions on which a decision depends | [`permissions()`], `hypothesis.rs` |
//!
//! The holder of a certificate from the client CA is an administrator of its account, restricted only by
//! resource-based policies. Operators administer the region and have no permissions on keys.
//!
//! A request that cannot be evaluated is denied.

#![forbid(unsafe_code)]

mod addressed_region;
mod alike_actions;
mod authorized;
mod case_insensitive;
mod condition_keys;
mod decision;
mod disputes;
mod evaluator;
mod facts;
mod grants;
mod guests;
mod hypothesis;
mod identity;
pub mod key_policy;
mod parameters;
mod permissions;
mod policy_check;
mod request;
mod services;
mod session;
mod simulation;
#[cfg(test)]
mod tests;
mod unknown_keys;
mod web_identity;

pub use alike_actions::AlikeActions;
pub use authorized::{Authorized, Denied, Ruling, authorize};
pub use condition_keys::TRAILING_DAYS;
pub use decision::{Decision, Reason, Verdict};
pub use evaluator::{evaluate, is_blocked, reads_condition_key, would_allow};
pub use grants::grants_to;
pub use guests::{has_copy_in, stand_in_serves};
pub use identity::key_names_in_policies;
pub use parameters::{
    ConditionParameter, Parameter, Parameters, condition_parameters, iam_condition_parameter,
};
pub use permissions::{Permission, depends_on_condition_key, permissions, unmet_conditions};
pub use policy_check::PolicyChecker;
pub use request::{Action, Caller, Context, Request, Resource};
pub use services::ConfiguredServices;
pub use session::{Federated, InheritedAttributes, Issuer, Session, Via};
pub use simulation::{PrincipalPolicies, SimulatedRequest};
pub use web_identity::WebIdentity;
