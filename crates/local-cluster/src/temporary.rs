//! The temporary folder of `kmsd dev`. It is placed in memory if there is enough free space.

use anyhow::Context;
use rustix::fs::statvfs;
use std::fs::File;
use std::path::{Path, PathBuf};

/// A memory-backed file system.
const MEMORY: &str = "/dev/shm";

/// The free space required in `MEMORY`. Containers often have only 64 MiB there, which a region outgrows
/// within an hour of tests.
const FREE_BYTES_PER_REGION: u64 = 256 << 20;

const PREFIX: &str = "concord-kms-dev-";

/// A folder that is locked for as long as this value exists.
#[derive(Debug)]
pub(crate) struct TemporaryFolder {
    pub(crate) path: PathBuf,
    _lock: File,
}

impl TemporaryFolder {
    /// Creates the folder, and removes those that killed processes have left behind.
    pub(crate) fn create(regions: usize) -> anyhow::Result<Self> {
        let memory = Path::new(MEMORY);
        remove_abandoned(memory);
        remove_abandoned(&std::env::temp_dir());

        let wanted = FREE_BYTES_PER_REGION.saturating_mul(regions as u64);
        let has_enough =
            statvfs(memory).is_ok_and(|free| free.f_bavail.saturating_mul(free.f_frsize) >= wanted);
        let place = if has_enough {
            memory.to_owned()
        } else {
            std::env::temp_dir()
        };

        let path = place.join(format!("{PREFIX}{}", std::process::id()));
        crate::files::private_folder(&path)?;
        let lock = File::open(&path)?;
        lock.try_lock()
            .with_context(|| format!("another container may be using {}; pass --folder", path.display()))?;
        Ok(Self { path, _lock: lock })
    }

    pub(crate) fn remove(self) -> anyhow::Result<()> {
        std::fs::remove_dir_all(&self.path).with_context(|| format!("cannot remove {}", self.path.display()))
    }
}

/// Removes the folders that no process uses. Failures are ignored, because a folder may belong to another
/// user.
fn remove_abandoned(place: &Path) {
    for entry in std::fs::read_dir(place).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.strip_prefix(PREFIX)) else {
            continue;
        };
        // A restarted container gives this process the id of the one that was killed.
        let is_running = pid != std::process::id().to_string() && Path::new("/proc").join(pid).exists();
        // Check the lock too: another container may share this file system but have its own process ids.
        let is_used = is_running || File::open(entry.path()).is_ok_and(|folder| folder.try_lock().is_err());
        if !is_used {
            drop(std::fs::remove_dir_all(entry.path()));
        }
    }
}
