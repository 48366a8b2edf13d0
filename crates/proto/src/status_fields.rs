//! Words and reads some fields of a node's status.

use crate::admin::v1::{RegionStatusResponse, RegionalAccount};
use std::fmt;

impl fmt::Display for RegionalAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.account_id, self.region)
    }
}

impl RegionStatusResponse {
    /// Why the node is sealed, without advice. Returns `None` if it is not sealed.
    pub fn sealed_cause(&self) -> Option<&str> {
        self.seals.as_ref()?.sealed_cause.as_deref()
    }
}
