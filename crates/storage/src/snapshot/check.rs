//! Finds damage to the current snapshot while the node runs, and so still has the state to replace it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::{SnapshotInfo, SnapshotStore};
use crate::disk::sync_folder;
use crate::error::StorageError;

/// How long a snapshot is trusted while nothing suggests that it is damaged.
const VERIFY_INTERVAL: Duration = Duration::from_secs(3_600);

/// The number of failed snapshots in a row from which they are reported. A single failure is only retried.
const REPORTED_FAILURES_MIN: u32 = 3;

/// What the checks of a node's snapshots have found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotHealth {
    /// Why the snapshot cannot be read. It stays set until a snapshot has been read back in full.
    pub damage: Option<String>,
    /// How often the snapshot has become unreadable since the store was opened.
    pub times_damaged: u64,
    /// Why new snapshots keep failing. It stays set until one has been written.
    pub write_failure: Option<String>,
}

/// Changes whenever a program writes or replaces a file, or sets its owner or mode.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    size_bytes: u64,
    changed_at: (i64, i64),
}

impl FileVersion {
    fn of(path: &Path) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        Some(Self {
            inode: metadata.ino(),
            size_bytes: metadata.len(),
            changed_at: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }
}

/// The results of the checks. The lock is never held during disk I/O, because the status needs it.
#[derive(Default)]
pub(super) struct Checks(Mutex<Results>);

#[derive(Default)]
struct Results {
    health: SnapshotHealth,
    /// The file that was last written or verified, and when.
    trusted: Option<(FileVersion, Instant)>,
    /// The attempts to write a snapshot that have failed since the last success.
    failed_writes: u32,
}

impl Checks {
    /// Records that the file at `path` has just been written or verified.
    pub(super) fn trust(&self, path: &Path) {
        let version = FileVersion::of(path);
        self.lock().trusted = version.map(|version| (version, Instant::now()));
    }

    /// Records an attempt to write a snapshot, and its error if it failed.
    pub(super) fn record_write(&self, error: Option<&StorageError>) {
        let mut results = self.lock();
        results.failed_writes = error.map_or(0, |_| results.failed_writes.saturating_add(1));

        // A state that is too large stays so, and is not tried again for a long time.
        let is_lasting = results.failed_writes >= REPORTED_FAILURES_MIN
            || matches!(error, Some(StorageError::TooLarge { .. }));
        results.health.write_failure = error.filter(|_| is_lasting).map(ToString::to_string);
    }

    /// Makes the next check verify the snapshot.
    pub(super) fn request(&self) {
        self.lock().trusted = None;
    }

    fn is_due(&self, version: Option<FileVersion>, now: Instant) -> bool {
        let results = self.lock();
        let Some((trusted, since)) = results.trusted else {
            return true;
        };
        results.health.damage.is_some() || version != Some(trusted) || now >= since + VERIFY_INTERVAL
    }

    fn record_intact(&self, version: Option<FileVersion>, now: Instant) {
        let mut results = self.lock();
        if results.health.damage.is_some() {
            tracing::info!("the snapshot is readable again");
        }
        results.health.damage = None;
        results.trusted = version.map(|version| (version, now));
    }

    fn record_damage(&self, info: &SnapshotInfo, error: &StorageError) {
        let mut results = self.lock();
        if results.health.damage.is_none() {
            tracing::error!(snapshot = info.name(), %error, "the snapshot is unreadable and will be rewritten");
            results.health.times_damaged += 1;
        }
        results.health.damage = Some(error.to_string());
    }

    fn lock(&self) -> MutexGuard<'_, Results> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SnapshotStore {
    /// Verifies the current snapshot if an hour has passed, a read has failed, its file has changed, or the
    /// last check found damage. Otherwise it costs one system call. Returns whether a new snapshot is needed.
    pub fn check(&self, now: Instant) -> bool {
        let Some(info) = self.current() else {
            return false;
        };
        let checks = &self.shared.checks;
        let path = self.path_of(&info);
        let version = FileVersion::of(&path);
        if !checks.is_due(version, now) {
            return false;
        }

        if let Ok(file) = File::open(&path) {
            self.shared.log.reserve().calls().drop_cache(&file);
        }
        let verified = self.verify(&info);
        // A newer snapshot may have replaced and deleted the file in the meantime.
        if self.current().as_ref() != Some(&info) {
            return false;
        }

        match verified {
            Ok(()) => {
                checks.record_intact(version, now);
                false
            }
            Err(error) if error.is_transient() => false,
            Err(error) => {
                checks.record_damage(&info, &error);
                if let Err(error) = self.restore_folder() {
                    tracing::warn!(%error, "cannot restore the folder of the snapshots");
                }
                true
            }
        }
    }

    /// Returns what the checks have found. Never waits for the disk.
    pub fn health(&self) -> SnapshotHealth {
        self.shared.checks.lock().health.clone()
    }

    /// Creates the folder of the snapshots if it was deleted.
    fn restore_folder(&self) -> Result<(), StorageError> {
        let folder = &self.shared.folder;
        if folder.exists() {
            return Ok(());
        }

        fs::create_dir(folder).map_err(StorageError::io(format!("cannot create {}", folder.display())))?;
        sync_folder(self.shared.log.folder())
    }
}
