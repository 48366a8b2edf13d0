//! The region's backup store, the progress of continuous backup, and the key material that waits for it.

use crate::model::key::{Key, KeyName, Material};
use crate::vocabulary::{Incarnation, MaterialId, Timestamp};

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

/// The backup store that a region has adopted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptedStore {
    /// The random id in the store's marker.
    pub id: [u8; 16],
    /// Where the adopting node found the store. It is not part of the identity.
    pub location: String,
}

/// The backups and segments of another incarnation, which this region has inherited or given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettledHistory {
    /// The incarnation that wrote the files.
    pub incarnation: Incarnation,
    /// The end of its stored log at that time. Later entries are not settled.
    pub last_index: u64,
    /// Whether this region was restored from it, directly or not, and so may delete its old files.
    pub is_ancestor: bool,
}

/// Makes a store the only one that covers the region's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptBackupStore {
    /// The store.
    pub store: AdoptedStore,
    /// Replaces the region's list.
    pub settled_histories: Vec<SettledHistory>,
}

/// Puts a deleted key back, from its last state in the backup store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoverKey {
    /// The key's row in that state.
    pub key: Key,
    /// Its materials, oldest first, under the current wrapping key. Imported ones have only their commitments.
    pub materials: Vec<Material>,
    /// The random incarnation of the new copy, if the key can have several.
    pub incarnation: Incarnation,
    /// The start of the last destruction that had begun in that state.
    pub survived_destruction: Option<Timestamp>,
}
