//! What can go wrong below the storage door. Every one of these stops a node or keeps it from
//! starting; none is ever an answer to a caller.

use std::io;
use std::path::PathBuf;

use crate::disk_space::is_full;

/// An error of the storage layer.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The operating system refused a file operation.
    #[error("{what}: {source}{}", advice(.source))]
    Io {
        /// What was being done, with the path.
        what: String,
        /// What the operating system said.
        source: io::Error,
    },
    /// The storage engine refused an operation.
    #[error("storage engine: {0}")]
    Engine(String),
    /// The files contradict themselves: rubbish, holes, missing rows.
    #[error("storage is damaged: {0}")]
    Corrupt(String),
    /// A sealed record does not open in the place where it was found: it was edited or moved there.
    #[error("{0} failed its integrity check: it was damaged, modified or moved")]
    Tampered(String),
    /// The data folder was written by a newer version of this program.
    #[error(
        "data format version {found} is newer than version {supported}, the newest that this binary reads"
    )]
    NewerFormat {
        /// The version found on disk.
        found: u32,
        /// The newest version this program reads.
        supported: u32,
    },
    /// The data folder belongs to another cluster, region or node.
    #[error("data folder belongs to {what} {found:?}, but this node is configured for {expected:?}")]
    IdentityMismatch {
        /// `cluster`, `region` or `node`.
        what: &'static str,
        /// What the configuration says.
        expected: String,
        /// What is on disk.
        found: String,
    },
    /// Another process has the data folder open.
    #[error("data folder is in use by another process: {0}; stop that process or use a different folder")]
    Locked(PathBuf),
    /// The folder was never formatted and formatting was not asked for.
    #[error("data folder is not formatted: {0}")]
    NotFormatted(PathBuf),
    /// The folder was to get a state from elsewhere, and that broke off.
    #[error("a restore into data folder {0} was interrupted: run `kmsd restore` again")]
    RestoreUnfinished(PathBuf),
    /// The folder is to get a state from elsewhere, and has one.
    #[error("data folder {0} is not empty: a restore needs an empty folder")]
    NotEmpty(PathBuf),
    /// The storage key does not come out of its wrapping: wrong root key or edited identity.
    #[error(
        "this data folder was created with a different root key than the configured one ({0}); configure \
         the region's root key, or give the node a new id and an empty data folder"
    )]
    RootKey(String),
    /// A peer has seen a newer life of this node: the folder is an old copy of a disk, or was written before a newer
    /// disk took the node's place. What it forgot may have been promised, so it must never speak for its node again.
    #[error(
        "this data folder is superseded: node {by_node} identified it as an old copy of this node's disk \
         ({reason}), so it cannot be used again; reattach the newest disk, or remove this node and let it \
         rejoin as a new node with a new id and an empty data folder"
    )]
    Superseded {
        /// The peer that refused it.
        by_node: u64,
        /// What the peer knows.
        reason: String,
    },
    /// An earlier write failed, so that nothing more is acknowledged until the process restarts.
    #[error("storage accepts no writes after an earlier failure: {0}")]
    Poisoned(String),
    /// A limit of this layer was exceeded.
    #[error("{what} is {bytes} bytes, which exceeds the limit of {bytes_max}")]
    TooLarge {
        /// What is too large.
        what: &'static str,
        /// Its size in bytes.
        bytes: usize,
        /// The limit in bytes.
        bytes_max: usize,
    },
    /// An append would leave a hole in the log or overwrite entries.
    #[error("cannot append log entry {found}: the next index must be {expected}")]
    OutOfOrder {
        /// The index that would have followed.
        expected: u64,
        /// The index that was offered.
        found: u64,
    },
    /// The snapshot is unreadable and the log before it is gone, so this disk can no longer
    /// speak for its node.
    #[error(
        "snapshot is unreadable ({reason}) and the log is purged up to index {purged_index}: remove this \
         node and let it rejoin as a new node"
    )]
    RejoinAsNewNode {
        /// Why the snapshot cannot be read.
        reason: String,
        /// The last purged log index.
        purged_index: u64,
    },
}

/// What an operator can do about an error of the operating system; nothing where the error says it all.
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
    /// Whether the disk is full, or what this user may use of it.
    pub fn is_full_disk(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }

    /// Whether the cause may be gone in a moment: too many open files, no memory.
    pub fn passes(&self) -> bool {
        // EINTR, ENOMEM, ENFILE, EMFILE: the standard library has no names for most of them.
        matches!(self, Self::Io { source, .. } if matches!(source.raw_os_error(), Some(4 | 12 | 23 | 24)))
    }

    /// Wraps an operating-system error with what was being done.
    pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }

    /// Wraps any error of the log's engine.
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
