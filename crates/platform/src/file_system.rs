//! The size and free space of a file system.

use nix::sys::statvfs::statvfs;
use std::io;
use std::path::Path;

/// The space of a file system.
pub struct Capacity {
    /// The size of the file system.
    pub total_bytes: u64,
    /// The space that is available to this process.
    pub(crate) free_bytes: u64,
}

/// Returns the capacity of the file system that holds `folder`, or `None` if it reports none. File systems
/// without a fixed size, such as many that use FUSE, report 0 blocks.
pub fn capacity(folder: &Path) -> io::Result<Option<Capacity>> {
    let found = statvfs(folder)?;
    let capacity = Capacity {
        total_bytes: found.blocks().saturating_mul(found.fragment_size()),
        free_bytes: found.blocks_available().saturating_mul(found.fragment_size()),
    };
    Ok((capacity.total_bytes > 0).then_some(capacity))
}
