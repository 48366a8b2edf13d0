//! Evaluates a request of which only a part is known, to learn on which conditions its decision depends.

use crate::Statement;

/// Replaces the results of some conditions. Real requests have none.
pub trait Assumptions {
    /// Whether the value of a lower-case condition key is unknown, which leaves every condition that reads it open.
    fn is_unknown(&self, key: &str) -> bool;

    /// Whether a condition of an Allow that does not hold is left open too.
    fn reopens_unmet(&self) -> bool;

    /// Decides whether a statement applies. Only its open conditions, if it has any, can prevent that.
    fn applies(&self, candidate: &Candidate<'_>) -> bool;
}

/// A statement that matches a request, apart from its open conditions.
#[derive(Debug)]
pub struct Candidate<'a> {
    /// The statement's location.
    pub at: Statement,
    /// Its Sid.
    pub sid: Option<&'a str>,
    /// Whether it is an Allow, and not a Deny.
    pub is_allow: bool,
    /// Its open conditions, such as `aws:SourceIp IpAddress "10.0.0.0/8"`.
    pub open: Vec<&'a str>,
}
