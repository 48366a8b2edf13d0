//! The council: the regions that vote on membership and on region loss. Its decisions are *resolutions*,
//! which are numbered from 1 and kept forever. The newest one lists the members.
//!
//! Each number is decided by one instance of Paxos. A proposer collects promises for its ballot, adopts any
//! proposal that may already have been chosen, and then collects votes. Every promise and vote is committed
//! to its region's log before it is sent. A resolution needs a majority of all members, reachable or not.
//!
//! A region that is being admitted consents before the vote, so that a proposal in progress never depends on
//! a non-member. The first resolution has no earlier members, and needs the votes of all paired regions.

pub(crate) mod electors;
mod proposer;
pub(crate) mod validation;

pub use proposer::{Proposer, Step};
pub use validation::{check_admission, dismissed_incarnation_message, is_known_as, validate_motion};

#[cfg(test)]
mod tests;
