//! Stores the last known log position of each peer region. It survives restarts, so a region restarted from
//! old disks is detected even after a total outage. `kms-replication` defines the encoding.

use bytes::Bytes;

use super::DataFolder;
use crate::error::StorageError;

fn row_name(region: &str) -> String {
    format!("region/{region}")
}

impl DataFolder {
    /// Returns the last saved log position of a peer region. Blocks on disk I/O for one row.
    ///
    /// # Errors
    /// If the row cannot be read or decrypted.
    pub fn peer_log_position(&self, region: &str) -> Result<Option<Bytes>, StorageError> {
        self.log.row(&row_name(region))
    }

    /// Durably replaces the saved log position of a peer region.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a log write has failed.
    pub async fn save_peer_log_position(&self, region: &str, seen: Bytes) -> Result<(), StorageError> {
        self.log.put_row(row_name(region), Some(seen)).await
    }
}
