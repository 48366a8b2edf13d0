//! Configuration of the log.

use std::sync::Arc;

use crate::disk_space::{DiskCalls, PlainDisk};
use crate::error::StorageError;

/// Called once when a commit fails. In production it terminates the process, because the disk's contents are
/// unknown after a failed sync and no further write may be acknowledged.
pub type FatalHook = Arc<dyn Fn(&StorageError) + Send + Sync>;

/// The limits and hooks of a [`crate::LogStore`].
#[derive(Clone)]
pub struct LogOptions {
    /// The size of redb's page cache, in bytes.
    pub cache_bytes: usize,
    /// The maximum size of the flushed entries cached in memory for replication and the state machine.
    pub recent_bytes_max: usize,
    /// The size of unflushed entries at which `append` starts to wait.
    pub queue_bytes_max: usize,
    /// The maximum size of the entries in one commit. A single larger operation is committed alone.
    pub batch_bytes_max: usize,
    /// The maximum number of operations in one commit.
    pub batch_operations_max: usize,
    /// The maximum payload size of one entry.
    pub entry_bytes_max: usize,
    /// The disk space reserved so that the log can be written on a full disk. With 0, a full disk is fatal.
    pub reserve_bytes: u64,
    /// The implementation of disk operations.
    pub disk: Arc<dyn DiskCalls>,
    /// Called when a commit fails.
    pub fatal: FatalHook,
}

impl Default for LogOptions {
    /// Returns limits that keep an idle node under 120 MiB, no reserve, and a fatal hook that aborts the
    /// process.
    fn default() -> Self {
        Self {
            cache_bytes: 4 << 20,
            recent_bytes_max: 8 << 20,
            queue_bytes_max: 16 << 20,
            batch_bytes_max: 4 << 20,
            batch_operations_max: 4096,
            entry_bytes_max: 8 << 20,
            reserve_bytes: 0,
            disk: Arc::new(PlainDisk),
            fatal: Arc::new(|error| {
                tracing::error!(%error, "storage failed; aborting so that no lost write is acknowledged");
                std::process::abort();
            }),
        }
    }
}
