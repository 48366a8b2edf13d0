//! Claims for the primary role of orphans. The `failover` module explains why at most one claim succeeds.

pub(crate) mod claim_rules;
pub(crate) mod claimant;
pub(crate) mod eligibility;
pub(crate) mod outgoing;
pub(crate) mod receipts;
pub(crate) mod responder;
