//! The settings that linked copies of a key share.

use crate::vocabulary::AliasName;
use crate::vocabulary::tags::Tags;
use std::collections::BTreeSet;

/// What a copy has that was linked in its region. While that is in force its policy and tags are the primary's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Link {
    /// The primary is linked, too. Otherwise the copy keeps what it has, and is its region's to change.
    pub in_force: bool,
    /// The primary's aliases. One whose name another key has here is that key's.
    pub aliases: BTreeSet<AliasName>,
    /// Whether the primary lets its copies be enabled.
    pub enabled: bool,
    /// This copy is disabled because the primary is, and for no reason of its own.
    pub has_disabled: bool,
}

/// What the record of a linked key says beyond that of another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Linked {
    /// The key policy; empty means the default policy.
    pub policy: String,
    /// The tags.
    pub tags: Tags,
    /// The aliases.
    pub aliases: BTreeSet<AliasName>,
    /// Whether copies may be enabled.
    pub enabled: bool,
}
