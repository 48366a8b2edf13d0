//! The trail's interface to the disk. A node implements it to reserve space, and tests to inject failures.

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Writes and syncs the active segment.
pub trait Disk: Debug + Send + Sync {
    /// Writes all of `bytes` at `offset`.
    ///
    /// # Errors
    /// Returns the operating system's error. The file's contents from `offset` on are then undefined.
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    /// Waits until all written bytes are durable.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }
}

/// A [`Disk`] that calls the standard library directly.
#[derive(Debug)]
pub struct PlainDisk;

impl Disk for PlainDisk {}
