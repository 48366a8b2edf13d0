//! The last use of access keys and roles. No decision depends on it.

use super::identity::IdentityId;
use crate::vocabulary::{RegionName, Timestamp};

/// Maximum number of uses in a [`crate::model::command::RecordLastUses`] command.
pub const LAST_USES_PER_COMMAND_MAX: usize = 1_000;

/// Maximum length of [`LastUse::service`], in bytes.
pub const SERVICE_NAME_BYTES_MAX: usize = 256;

/// The most recent request that was made with an access key or a role, in any region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastUse {
    /// The access key or role.
    pub of: IdentityId,
    /// When the request arrived, by the clock of the node that served it.
    pub at: Timestamp,
    /// The region that served it.
    pub region: RegionName,
    /// The service that it was signed for, such as `kms`.
    pub service: String,
}
