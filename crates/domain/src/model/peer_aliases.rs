//! Copies of the aliases that stand-in partners have for multi-Region and unprotected keys. A stand-in accepts an alias
//! that names the same key in both regions, and gives none of the other names to a key.

use crate::vocabulary::{AccountId, AliasName, KeyId, RegionName};

/// One alias of a partner.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerAlias {
    /// The partner.
    pub region: RegionName,
    /// The owning account.
    pub account: AccountId,
    /// The name, with its `alias/` prefix.
    pub alias: AliasName,
    /// The target key.
    pub key_id: KeyId,
}

/// Updates the copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyPeerAliases {
    /// The aliases to store or remove.
    pub aliases: Vec<PeerAlias>,
    /// Whether they are removed.
    pub removes: bool,
}
