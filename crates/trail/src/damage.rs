//! Detects segment files that were deleted, replaced or truncated under a running node.

use crate::Note;
use crate::trail::Shared;
use rustix::fs::{AtFlags, CWD, StatxFlags, statat, statx};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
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
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        Self::read(file.as_fd(), Path::new(""), AtFlags::EMPTY_PATH)
    }

    /// Reads no timestamps. Once they are read, Linux updates them at the very next write, and the sync after
    /// it has to write the inode too.
    fn read(base: BorrowedFd<'_>, path: &Path, flags: AtFlags) -> io::Result<Self> {
        let (inode, bytes) = match statx(base, path, flags, StatxFlags::INO | StatxFlags::SIZE) {
            Err(Errno::NOSYS) => {
                statat(base, path, flags).map(|found| (found.st_ino, found.st_size.cast_unsigned()))
            }
            found => found.map(|found| (found.stx_ino, found.stx_size)),
        }?;
        Ok(Self { inode, bytes })
    }

    /// Returns the file at `path`, or `None` if there is none.
    pub(crate) fn at(path: &Path) -> io::Result<Option<Self>> {
        match Self::read(CWD, path, AtFlags::empty()) {
            Ok(found) => Ok(Some(found)),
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
