//! The settings with which a node opens its data folder.

mod disk;
pub mod rebuild;

pub use disk::NodeDisk;

use crate::config::Config;
use kms_storage::{FolderOwner, LogOptions, StorageError};
use std::path::Path;
use std::sync::Arc;

/// The disk space reserved for the log. On a full disk it lasts for thousands of changes that revoke access,
/// and for weeks of pulses.
const RESERVE_BYTES: u64 = 64 << 20;

/// Returns the identity that the data folder must have.
pub fn owner(config: &Config) -> FolderOwner {
    FolderOwner {
        cluster: config.cluster.clone(),
        region: config.region.to_string(),
        node_id: config.node_id,
    }
}

/// Returns the options for writing the log in the data folder `path`.
pub fn log_options(path: &Path) -> LogOptions {
    LogOptions {
        reserve_bytes: RESERVE_BYTES,
        disk: Arc::new(NodeDisk::new(path)),
        fatal: Arc::new(abort_process),
        ..LogOptions::default()
    }
}

/// Aborts the process after a failed log write, so that no thread can acknowledge entries that are not
/// durable.
fn abort_process(error: &StorageError) {
    tracing::error!(%error, "the log cannot be written; aborting the process");
    crate::logging::flush();
    std::process::abort();
}
