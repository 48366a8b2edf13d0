//! The progress of continuous backup, and the key material that waits for it.

use crate::model::key::KeyName;
use crate::vocabulary::{MaterialId, Timestamp};

/// Key material that would be lost with this region's disks. The row is written only while backups are
/// required, and is removed once the backup store or another region has the bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitingMaterial {
    /// The material's key.
    pub key: KeyName,
    /// The material's id.
    pub material_id: MaterialId,
    /// The log entry that the backup store must cover.
    pub log_index: u64,
    /// Whether the material was already known, and only its bytes arrived. The key must then not return to
    /// earlier material, which may have been retired for a reason.
    pub is_reimport: bool,
}

/// Reports that a restore from the backup store would recover a log entry and all earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordBackupProgress {
    /// The index of that entry.
    pub covered_index: u64,
    /// A time at which that entry was the last applied one.
    pub covered_at: Timestamp,
}

/// Sets whether new key material waits for the backup store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequireBackup {
    /// The new setting.
    pub required: bool,
}
