//! Room that is kept aside for files that only get longer.

use super::{DiskCalls, DiskSpace, Reserve, ReserveRefiller, Writable, is_full};
use crate::error::StorageError;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// What a file gets of the room at once, so that nobody else can take it.
const CHUNK_BYTES: u64 = 1 << 20;

/// What is released beyond that: the file system's own notes about it.
const SLACK_BYTES: u64 = 64 << 10;

/// Room in a folder that only those use who write through it, once the disk is full.
pub struct KeptRoom {
    reserve: Arc<Reserve>,
    _refiller: ReserveRefiller,
}

impl std::fmt::Debug for KeptRoom {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("KeptRoom").field(&self.space()).finish()
    }
}

impl KeptRoom {
    /// Keeps room aside in a folder that is there, as far as the disk allows, and again whenever there is some. `disk_full_message` goes to the
    /// log when the disk is full.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn open(
        folder: &Path,
        bytes: u64,
        calls: Arc<dyn DiskCalls>,
        disk_full_message: &'static str,
    ) -> Result<Self, StorageError> {
        let reserve = Arc::new(Reserve::open(folder, bytes, calls, disk_full_message)?);
        let refiller = ReserveRefiller::start(&reserve)?;
        Ok(Self {
            reserve,
            _refiller: refiller,
        })
    }

    /// Writes all of `bytes` at `offset`, on a full disk with what was kept aside.
    ///
    /// # Errors
    /// What the operating system says, of a full disk once nothing is left.
    pub fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        let calls = self.reserve.calls();
        loop {
            match calls.write(file, bytes, offset) {
                Err(full) if is_full(&full) => {
                    let chunk = CHUNK_BYTES.max(bytes.len() as u64);
                    if !self.reserve.release(chunk + SLACK_BYTES) {
                        return Err(full);
                    }
                    // Whoever was faster has it: then the write finds out.
                    if let Err(error) = calls.allocate_ahead(file, offset, chunk) {
                        tracing::debug!(%error, "cannot preallocate space for the next writes");
                    }
                }
                written => return written,
            }
        }
    }

    /// Waits until what was written is on the disk.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn sync(&self, file: &File) -> io::Result<()> {
        self.reserve.calls().sync(file)
    }

    /// Whether the disk is full, so that what was kept aside is in use.
    pub fn is_short(&self) -> bool {
        self.reserve.writable() != Writable::Everything
    }

    /// How the disk stands.
    pub fn space(&self) -> DiskSpace {
        self.reserve.space()
    }
}
