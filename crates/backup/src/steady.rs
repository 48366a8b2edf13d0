//! Writing a long file beside a node that serves: each call waits for a sync of the same disk, and so for whatever is ahead of it.

use std::fs::File;
use std::io::{self, Write};

/// What goes to the disk at once.
const UNSYNCED_BYTES_MAX: usize = 256 << 10;

/// Writes to a file, and syncs it little by little. All is on the disk after `flush`.
#[derive(Debug)]
pub struct Steady<'a> {
    file: &'a File,
    unsynced: usize,
}

impl<'a> Steady<'a> {
    /// Goes on where the file stands.
    pub const fn new(file: &'a File) -> Self {
        Self { file, unsynced: 0 }
    }
}

impl Write for Steady<'_> {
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
