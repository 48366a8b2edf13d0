//! Detects segment files that were deleted, replaced or truncated under a running node.

use crate::Note;
use crate::trail::Shared;
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Identifies a file and its length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileId {
    inode: u64,
    pub(crate) bytes: u64,
}

/// The way in which another process has damaged a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Damage {
    Deleted,
    Replaced,
    Truncated,
}

impl FileId {
    pub(crate) fn of(metadata: &Metadata) -> Self {
        Self {
            inode: metadata.ino(),
            bytes: metadata.len(),
        }
    }

    /// Returns the file at `path`, or `None` if there is none.
    pub(crate) fn at(path: &Path) -> io::Result<Option<Self>> {
        match fs::metadata(path) {
            Ok(metadata) => Ok(Some(Self::of(&metadata))),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Compares the expected file with the one that is at its path now.
    pub(crate) const fn damage(self, found: Option<Self>) -> Option<Damage> {
        match found {
            None => Some(Damage::Deleted),
            Some(found) if found.inode != self.inode || found.bytes > self.bytes => Some(Damage::Replaced),
            Some(found) if found.bytes < self.bytes => Some(Damage::Truncated),
            Some(_) => None,
        }
    }
}

impl Damage {
    /// Logs and counts the damage, and returns the note that records the affected lines.
    pub(crate) fn report(self, shared: &Shared, path: &Path, lines: Range<u64>) -> Note {
        let verb = match self {
            Self::Deleted => "deleted",
            Self::Replaced => "replaced",
            Self::Truncated => "truncated",
        };
        let cause = format!("{} was {verb}", path.display());
        tracing::error!(%cause, "a file of the audit trail is damaged: run `kmsctl audit verify`");
        shared.status().files_damaged += 1;
        Note::LinesLost {
            from: lines.start,
            through: lines.end.saturating_sub(1),
            cause: Some(cause),
        }
    }
}
