//! The settings that linked copies of a key share.

use crate::vocabulary::AliasName;
use crate::vocabulary::tags::Tags;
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
    /// Whether this copy is disabled only because the primary is.
    pub has_disabled: bool,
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
}
