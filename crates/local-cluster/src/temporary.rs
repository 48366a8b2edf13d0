//! A folder that is gone when its process ends: in memory, where the system has enough of it.

use anyhow::Context;
use rustix::fs::statvfs;
use std::fs::File;
use std::path::{Path, PathBuf};

/// What is in memory, where the system has it.
const MEMORY: &str = "/dev/shm";

/// Containers often have 64 MiB there: a region's store outgrows that in an hour of tests.
const FREE_BYTES_PER_REGION: u64 = 256 << 20;

const PREFIX: &str = "concord-kms-dev-";

/// The folder, locked while this process lives.
#[derive(Debug)]
pub(crate) struct TemporaryFolder {
    pub(crate) path: PathBuf,
    _lock: File,
}

impl TemporaryFolder {
    /// Makes it, and removes those of processes that were killed.
    pub(crate) fn create(regions: usize) -> anyhow::Result<Self> {
        let memory = Path::new(MEMORY);
        remove_abandoned(memory);
        remove_abandoned(&std::env::temp_dir());
        let wanted = FREE_BYTES_PER_REGION.saturating_mul(regions as u64);
        let has_enough =
            statvfs(memory).is_ok_and(|free| free.f_bavail.saturating_mul(free.f_frsize) >= wanted);
        let place = match has_enough {
            true => memory.to_owned(),
            false => std::env::temp_dir(),
        };
        let path = place.join(format!("{PREFIX}{}", std::process::id()));
        crate::files::private_folder(&path)?;
        let lock = File::open(&path)?;
        lock.lock()?;
        Ok(Self { path, _lock: lock })
    }

    pub(crate) fn remove(self) -> anyhow::Result<()> {
        std::fs::remove_dir_all(&self.path).with_context(|| format!("cannot remove {}", self.path.display()))
    }
}

/// Removes the folders that nobody uses. What cannot be removed stays: it may be another user's.
fn remove_abandoned(place: &Path) {
    for entry in std::fs::read_dir(place).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.strip_prefix(PREFIX)) else {
            continue;
        };
        // Another container may share the memory, but not the process ids.
        let is_used = Path::new("/proc").join(pid).exists()
            || File::open(entry.path()).is_ok_and(|folder| folder.try_lock().is_err());
        if !is_used {
            drop(std::fs::remove_dir_all(entry.path()));
        }
    }
}
