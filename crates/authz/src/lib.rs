//! Whether a caller may do what it asks: request in, decision out.
//!
//! Pure: no clock, no randomness, no IO. A decision comes with its reasons and with everything it depended on, so that
//! the state machine refuses a command whose decision has gone stale ([`kms_domain::Guard`]). Nothing here checks key
//! states or usage; that is `kms_domain::UsableKey`.
//!
//! | what | where |
//! |---|---|
//! | who is asking | [`Caller`], made by the server's authentication |
//! | what its account lets it do: its policies, its groups', what bounds them | `identity.rs` |
//! | what conditions may ask | `facts.rs`, [`Parameters`] |
//! | key policies, as they are given, kept and shown | [`key_policy`] |
//! | grants | `grants.rs` |
//! | the order in which they count | [`evaluate`], and within policies `kms-policy` |
//!
//! A certificate of the client CA makes its bearer an administrator of its account: policies of keys bind it, and nothing else. Operators run
//! the region and have no rights on keys.
//!
//! An evaluation that cannot be completed denies.

#![forbid(unsafe_code)]

mod authorized;
mod case_insensitive;
mod condition_keys;
mod decision;
mod evaluator;
mod facts;
mod grants;
mod identity;
pub mod key_policy;
mod parameters;
mod policy_check;
mod request;
mod services;
mod session;
mod simulation;
#[cfg(test)]
mod tests;
mod web_identity;

pub use authorized::{Authorized, Denied, Ruling, authorize};
pub use condition_keys::TRAILING_DAYS;
pub use decision::{Decision, Reason, Verdict};
pub use evaluator::{evaluate, reads_condition_key, would_allow};
pub use parameters::{Parameter, Parameters, ReadParameter, read_of, read_of_iam};
pub use policy_check::PolicyChecker;
pub use request::{Action, Caller, Context, Request, Resource};
pub use services::ConfiguredServices;
pub use session::{Federated, Lasting, Session, Via};
pub use simulation::{Rights, Simulated};
pub use web_identity::WebIdentity;
