//! The settings that linked copies of a key share.

use crate::model::protection::ProtectedSettings;
use crate::vocabulary::tags::Tags;
use crate::vocabulary::{AliasName, GrantId, RegionName, Timestamp};
use std::collections::BTreeSet;

/// The state of a copy that an operator has linked. While the link is in force, the copy's policy and tags
/// follow the primary's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Link {
    /// Whether the primary is also linked. If not, the copy keeps its settings, and its own region can change
    /// them.
    pub in_force: bool,
    /// The primary's aliases. An alias that points to another key in this region is not taken from that key.
    pub aliases: BTreeSet<AliasName>,
    /// Whether the primary allows its linked copies to be enabled.
    pub enabled: bool,
    /// Whether this copy is disabled only because all linked copies are, so that the primary can enable it.
    pub has_disabled: bool,
    /// The newest known disable of all linked copies from each region, in order of region. The times of different
    /// regions are never compared, so a wrong clock cannot hide a disable.
    pub disables: Vec<SharedDisable>,
    /// Whether the primary's record has yet to show one of them. Until then, no record enables this copy.
    pub is_disable_pending: bool,
    /// Set if the key is protected. Its link is then always in force.
    pub owner: Option<RegionName>,
    /// The id of the last grant that this incarnation of the region created on a protected key. Regional.
    pub last_grant: Option<GrantId>,
    /// The partners that this copy of a protected key has known as its primary before the current one. Regional.
    pub former_primaries: Vec<RegionName>,
    /// The id of a protected key's deletion: the disable that scheduled it. Empty if the deletion has none yet.
    pub scheduled_by: Vec<SharedDisable>,
    /// The ids of the deletions that this copy has cancelled, with the newest entry of each region. Regional.
    pub cancelled: Vec<SharedDisable>,
}

/// The additional settings in the record of a linked primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Linked {
    /// The key policy; empty means the default policy.
    pub policy: String,
    /// The primary's tags, which linked copies adopt.
    pub tags: Tags,
    /// The names of the primary's aliases, which linked copies adopt.
    pub aliases: BTreeSet<AliasName>,
    /// Whether linked copies may be enabled.
    pub enabled: bool,
    /// The primary's [`Link::disables`].
    pub disables: Vec<SharedDisable>,
    /// Set if the key is protected.
    pub protected: Option<ProtectedSettings>,
}

/// Identifies a DisableKey that applies to all linked copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedDisable {
    /// The region that acknowledged it.
    pub region: RegionName,
    /// Its time, which is later than that of the region's previous one. A counter would repeat after a restore.
    pub at: Timestamp,
}
