//! What the log asks of the operating system and the standard library has no calls for.

use kms_storage::{DiskCalls, allocate_by_writing};
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::statvfs;
use std::fs::File;
use std::io;
use std::path::Path;

/// The disk under a data folder.
#[derive(Debug)]
pub(super) struct NodeDisk {
    #[cfg(feature = "faults")]
    fault: std::path::PathBuf,
}

impl NodeDisk {
    /// The disk under this folder. In builds with the `faults` feature its syncs fail while the folder has a file named
    /// `fault-sync`; default builds have no code for that.
    pub(super) fn new(data_dir: &Path) -> Self {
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
        let found = statvfs(folder)?;
        Ok(Some(
            found.blocks_available().saturating_mul(found.fragment_size()),
        ))
    }

    fn allocate(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        let signed = |number: u64| i64::try_from(number).map_err(io::Error::other);
        match fallocate(file, FallocateFlags::empty(), signed(offset)?, signed(bytes)?) {
            // Not every file system knows the call.
            Err(Errno::EOPNOTSUPP | Errno::ENOSYS) => allocate_by_writing(file, offset, bytes),
            allocated => Ok(allocated?),
        }
    }

    fn allocate_ahead(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        let signed = |number: u64| i64::try_from(number).map_err(io::Error::other);
        let flags = FallocateFlags::FALLOC_FL_KEEP_SIZE;
        Ok(fallocate(file, flags, signed(offset)?, signed(bytes)?)?)
    }

    /// The error of a thin volume whose pool is full: it took the write.
    #[cfg(feature = "faults")]
    fn sync(&self, file: &File) -> io::Result<()> {
        if self.fault.exists() {
            return Err(Errno::ENOSPC.into());
        }
        if crate::planted::skips_syncs() {
            return Ok(());
        }
        file.sync_data()
    }
}
