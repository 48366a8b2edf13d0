//! Disk space reserved so that append-only files can still grow when the disk is full.

use super::{DiskCalls, DiskSpace, Reserve, ReserveRefiller, Writable};
use crate::error::StorageError;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Reserved space in a folder. When the disk is full, writes through this type draw on it.
pub struct ReservedSpace {
    reserve: Arc<Reserve>,
    _refiller: ReserveRefiller,
}

impl std::fmt::Debug for ReservedSpace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("KeptRoom").field(&self.space()).finish()
    }
}

impl ReservedSpace {
    /// Reserves up to `bytes` in an existing folder, and refills the reserve in the background.
    /// `disk_full_message` is logged when the disk becomes full.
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

    /// Writes all of `bytes` at `offset`, using the reserve if the disk is full.
    ///
    /// # Errors
    /// Any operating system error. A full disk is reported only once the reserve is exhausted.
    pub fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.reserve.write(file, bytes, offset, 0)
    }

    /// Waits until the file's data is durable.
    ///
    /// # Errors
    /// Any operating system error.
    pub fn sync(&self, file: &File) -> io::Result<()> {
        self.reserve.calls().sync(file)
    }

    /// Returns which writes the remaining reserve is meant for.
    pub fn writable(&self) -> Writable {
        self.reserve.writable()
    }

    /// Returns the disk's free and reserved space.
    pub fn space(&self) -> DiskSpace {
        self.reserve.space()
    }
}
