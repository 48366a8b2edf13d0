//! The disk system calls that the storage layer needs and the standard library lacks.

use crate::file_system;
use kms_storage::{DiskCalls, allocate_by_writing};
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, PosixFadviseAdvice, fallocate, posix_fadvise};
use std::fs::File;
use std::io;
use std::path::Path;

/// Implements `DiskCalls` for the file system that holds a data folder.
#[derive(Debug)]
pub struct NodeDisk {
    #[cfg(feature = "faults")]
    fault: std::path::PathBuf,
}

impl NodeDisk {
    /// With the `faults` feature, syncs fail while `data_dir` contains a file named `fault-sync`. Other
    /// builds ignore `data_dir`.
    pub fn new(data_dir: &Path) -> Self {
        #[cfg(not(feature = "faults"))]
        let _ = data_dir;
        Self {
            #[cfg(feature = "faults")]
            fault: data_dir.join("fault-sync"),
        }
    }
}

impl DiskCalls for NodeDisk {
    fn free_bytes(&self, folder: &Path) -> io::Result<Option<u64>> {
        Ok(file_system::capacity(folder)?.map(|capacity| capacity.free_bytes))
    }

    fn allocate(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        let signed = |number: u64| i64::try_from(number).map_err(io::Error::other);
        match fallocate(file, FallocateFlags::empty(), signed(offset)?, signed(bytes)?) {
            // Some file systems do not support fallocate(2).
            Err(Errno::EOPNOTSUPP | Errno::ENOSYS) => allocate_by_writing(file, offset, bytes),
            allocated => Ok(allocated?),
        }
    }

    fn allocate_ahead(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        let signed = |number: u64| i64::try_from(number).map_err(io::Error::other);
        let flags = FallocateFlags::FALLOC_FL_KEEP_SIZE;
        Ok(fallocate(file, flags, signed(offset)?, signed(bytes)?)?)
    }

    fn drop_cache(&self, file: &File) {
        if let Err(error) = posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED) {
            tracing::debug!(%error, "cannot drop a file from the page cache");
        }
    }

    /// Injects sync faults. `ENOSPC` imitates a thin volume with a full pool, which accepts a write and then
    /// fails the sync.
    #[cfg(feature = "faults")]
    fn sync(&self, file: &File) -> io::Result<()> {
        if self.fault.exists() {
            return Err(Errno::ENOSPC.into());
        }
        if crate::faults::skips_syncs() {
            return Ok(());
        }
        file.sync_data()
    }
}
