//! The certificate revocation lists in a region's state, which carries them to returning nodes and into backups.

use std::sync::Arc;

/// A list that a CA has signed. Each node verifies it with its own CAs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevocationList {
    /// The SHA-256 of `der`.
    pub id: [u8; 32],
    /// The list in DER.
    pub der: Arc<[u8]>,
}

/// Stores a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutRevocationList {
    /// The new list.
    pub list: RevocationList,
    /// The ids of the lists that it includes.
    pub replaces: Vec<[u8; 32]>,
}
