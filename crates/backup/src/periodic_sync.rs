//! Writes a large file without delaying requests, each of which waits for a sync of the same disk.

use std::fs::File;
use std::io::{self, Write};

/// The most bytes written between two syncs.
const UNSYNCED_BYTES_MAX: usize = 256 << 10;

/// A writer that syncs after every 256 KiB, so that one large sync cannot delay requests that use the same
/// disk. All bytes are durable after `flush`.
#[derive(Debug)]
pub struct PeriodicSyncWriter<'a> {
    file: &'a File,
    unsynced: usize,
}

impl<'a> PeriodicSyncWriter<'a> {
    /// Writes at the file's current position.
    pub const fn new(file: &'a File) -> Self {
        Self { file, unsynced: 0 }
    }
}

impl Write for PeriodicSyncWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= UNSYNCED_BYTES_MAX {
            self.flush()?;
        }
        let written = self.file.write(bytes)?;
        self.unsynced += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        self.file.sync_data()
    }
}
