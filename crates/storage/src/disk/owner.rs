//! Types that identify a data folder and its owner.

use std::fmt;

use crate::error::StorageError;

/// The node that owns a data folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderOwner {
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the region.
    pub region: String,
    /// Raft node id in the region.
    pub node_id: u64,
}

/// A random 16-byte id generated when a data folder is formatted. A wiped disk gets a new id, so peers do not
/// mistake it for the original.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreId(pub [u8; 16]);

impl StoreId {
    /// Parses a store id.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] unless the input is 16 bytes long.
    pub fn from_slice(bytes: &[u8]) -> Result<Self, StorageError> {
        let bytes = bytes.try_into();
        bytes
            .map(Self)
            .map_err(|_| StorageError::Corrupt("a store id must be 16 bytes".to_owned()))
    }
}

impl fmt::Display for StoreId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:x}", base16ct::HexDisplay(&self.0))
    }
}

impl fmt::Debug for StoreId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "StoreId({self})")
    }
}
