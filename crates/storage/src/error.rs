//! Storage errors. They are reported to the operator, usually by stopping the node or failing its start, and
//! are not API errors.

use std::io;
use std::path::PathBuf;

/// An error of the storage layer.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file operation failed.
    #[error("{what}: {source}{}", advice(.source))]
    Io {
        /// The operation that failed, including the path.
        what: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The storage engine reported an error.
    #[error("storage engine: {0}")]
    Engine(String),
    /// The stored data is inconsistent: it cannot be decoded, or entries or rows are missing.
    #[error("storage is damaged: {0}")]
    Corrupt(String),
    /// A record failed authentication because it was modified or moved, or a snapshot chunk has the wrong
    /// checksum.
    #[error("{0} failed its integrity check: it was damaged, modified or moved")]
    Tampered(String),
    /// The data was written in a newer format than this binary supports.
    #[error(
        "data format version {found} is newer than version {supported}, the newest that this binary reads"
    )]
    NewerFormat {
        /// The version found on disk.
        found: u32,
        /// The newest version that this binary reads.
        supported: u32,
    },
    /// The data folder belongs to another cluster, region or node.
    #[error("data folder belongs to {what} {found:?}, but this node is configured for {expected:?}")]
    IdentityMismatch {
        /// `cluster`, `region` or `node`.
        what: &'static str,
        /// The configured value.
        expected: String,
        /// The value found on disk.
        found: String,
    },
    /// Another process has the data folder open.
    #[error("data folder is in use by another process: {0}; stop that process or use a different folder")]
    Locked(PathBuf),
    /// The folder is not formatted, and the caller did not request formatting.
    #[error("data folder is not formatted: {0}")]
    NotFormatted(PathBuf),
    /// A restore into the folder was interrupted.
    #[error("a restore into data folder {0} was interrupted: run `kmsd restore` again")]
    RestoreUnfinished(PathBuf),
    /// The target folder of a restore already contains data.
    #[error("data folder {0} is not empty: a restore needs an empty folder")]
    NotEmpty(PathBuf),
    /// The storage key cannot be unwrapped, because the root key is wrong or the stored identity was
    /// modified.
    #[error(
        "this data folder was created with a different root key than the configured one ({0}); configure \
         the region's root key, or start the node with an empty data folder and run `kmsctl recover`"
    )]
    RootKey(String),
    /// A peer has seen a newer boot of this node, so the folder is an old copy of its disk or has been
    /// replaced by another disk. It may lack votes or entries that the node acknowledged, so it must never be
    /// used again.
    #[error(
        "this data folder is superseded: node {by_node} identified it as an old copy of this node's disk \
         ({reason}), so it cannot be used again; reattach the newest disk, or start this node with an \
         empty data folder and run `kmsctl recover`"
    )]
    Superseded {
        /// The peer that rejected this disk.
        by_node: u64,
        /// The peer's explanation.
        reason: String,
    },
    /// An earlier write failed. No further write is acknowledged until the process restarts.
    #[error("storage accepts no writes after an earlier failure: {0}")]
    Poisoned(String),
    /// A size limit was exceeded.
    #[error("{what} is {bytes} bytes, which exceeds the limit of {bytes_max}")]
    TooLarge {
        /// The kind of item that is too large.
        what: &'static str,
        /// The item's size in bytes.
        bytes: usize,
        /// The limit in bytes.
        bytes_max: usize,
    },
    /// An append would leave a gap in the log or overwrite entries.
    #[error("cannot append log entry {found}: the next index must be {expected}")]
    OutOfOrder {
        /// The next index of the log.
        expected: u64,
        /// The index of the rejected entry.
        found: u64,
    },
    /// The snapshot is unreadable and the log entries that it covers were purged, so the state cannot be
    /// recovered from this disk.
    #[error(
        "snapshot is unreadable ({reason}) and the log is purged up to index {purged_index}: start this \
         node with an empty data folder and run `kmsctl recover`"
    )]
    RejoinAsNewNode {
        /// Why the snapshot cannot be read.
        reason: String,
        /// The last purged log index.
        purged_index: u64,
    },
}

/// Returns advice for the operator to append to an I/O error, or an empty string if there is none.
fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "; the data folder and everything in it must belong to the user that runs the node"
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "; free some space on this disk (no acknowledged data is lost)"
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            "; the file system is mounted read-only, possibly because of a disk failure: check the system log"
        }
        _ => "",
    }
}

impl StorageError {
    /// Returns whether a retry may succeed: the call was interrupted, or memory or file descriptors ran out.
    pub fn is_transient(&self) -> bool {
        // EINTR, ENOMEM, ENFILE and EMFILE. `io::ErrorKind` does not cover all of them.
        matches!(self, Self::Io { source, .. } if matches!(source.raw_os_error(), Some(4 | 12 | 23 | 24)))
    }

    /// Returns a function that adds the description `what` to an I/O error.
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }

    /// Converts a redb error.
    pub(crate) fn engine<E: Into<redb::Error>>(error: E) -> Self {
        match error.into() {
            redb::Error::Corrupted(reason) => Self::Corrupt(reason),
            other => Self::Engine(other.to_string()),
        }
    }
}

impl From<StorageError> for io::Error {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Io { source, what } => io::Error::new(source.kind(), format!("{what}: {source}")),
            StorageError::TooLarge { .. } | StorageError::OutOfOrder { .. } => {
                io::Error::new(io::ErrorKind::InvalidInput, error)
            }
            StorageError::Corrupt(_) | StorageError::Tampered(_) => {
                io::Error::new(io::ErrorKind::InvalidData, error)
            }
            other => io::Error::other(other),
        }
    }
}
