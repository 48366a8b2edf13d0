//! Durable, encrypted storage for one Raft node. This is the only crate that uses a storage engine directly.
//!
//! Data that must not be lost (the log, vote, purge point and snapshot index) lives in one redb file with a
//! single ordered writer. Snapshots are separate files. The image, a rebuildable copy of the applied state,
//! lives in sled and never blocks other work. Records are encrypted with a per-node storage key, which the
//! root key wraps.
//!
//! The crate handles opaque bytes and must not depend on commands, row types or key states.

// Tests report failures by panicking.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod disk;
mod disk_monitor;
mod disk_space;
mod encryption;
mod error;
mod field;
#[doc(hidden)]
pub mod fuzzing;
mod image;
mod log;
mod progress_log;
mod random;
mod snapshot;
mod state_hash;

pub use disk::{
    Boot, DATA_FORMAT_VERSION, DataFolder, FolderOwner, PeerPresence, PeerRefused, Replacement, StoreId,
    is_formatted, read_generation, write_generation,
};
pub use disk_monitor::{DiskMonitor, WriteTimer};
pub use disk_space::{DiskCalls, DiskSpace, PlainDisk, ReservedSpace, Writable, allocate_by_writing};
pub use encryption::{ENCRYPTION_OVERHEAD_BYTES, RootKey, RootKeyError, StorageCipher};
pub use error::StorageError;
pub use image::{
    ImageBatch, ImageChanges, ImageMeta, ImageOptions, ImageOutcome, ImageProgress, ImageRows, ImageStore,
    OnRow,
};
pub use log::{FatalHook, LogMark, LogOptions, LogRecord, LogStore};
pub use progress_log::ProgressLog;
pub use snapshot::{
    SNAPSHOT_FORMAT_VERSION, SnapshotChunk, SnapshotHealth, SnapshotInfo, SnapshotOptions, SnapshotReader,
    SnapshotReceiver, SnapshotRows, SnapshotStore,
};
pub use state_hash::StateHash;
