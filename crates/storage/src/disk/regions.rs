//! What this node has seen of other regions' logs. It outlasts restarts, so that a region on old copies of its disks is found out also
//! when everything was down. The bytes are the replicator's.

use bytes::Bytes;

use super::DataFolder;
use crate::error::StorageError;

fn row_name(region: &str) -> String {
    format!("region/{region}")
}

impl DataFolder {
    /// What was noted last of another region. Blocks on the disk, for one row.
    ///
    /// # Errors
    /// When the row does not open.
    pub fn seen_of(&self, region: &str) -> Result<Option<Bytes>, StorageError> {
        self.log.row(&row_name(region))
    }

    /// Notes something else in its place, durably.
    ///
    /// # Errors
    /// When the log's store is poisoned.
    pub async fn note_seen(&self, region: &str, seen: Bytes) -> Result<(), StorageError> {
        self.log.put_row(row_name(region), Some(seen)).await
    }
}
