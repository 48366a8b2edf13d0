//! The council: the regions that decide together what no region may decide alone. What they decide are resolutions, numbered
//! from 1 and kept for ever; the newest says who the members are.
//!
//! One number is decided as Paxos decides one value. Whoever wants a resolution stands with a ballot, asks the members to
//! pledge that they take part in no lower one, finishes the motion that a pledge shows to have been voted for, and asks for
//! votes. Every pledge and every vote is in its region's log before anybody hears of it. A majority of the members decides,
//! silent ones counted. Whom a motion admits has consented to it before anybody votes, so that no motion that was voted for
//! waits for somebody who is no member. The first resolution, before which there are no members, needs the votes of all.

pub(crate) mod electors;
mod proposer;
pub(crate) mod validation;

pub use proposer::{Candidacy, Step};
pub use validation::{ended, examine_admission, is_known_as, validate_motion};

#[cfg(test)]
mod tests;
