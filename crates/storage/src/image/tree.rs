//! The image's sled tree. All sled calls are made here, under `catch_unwind`. Errors are plain strings,
//! because callers handle all of them the same way, by deleting the image.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The text of sled's error for locked files. The threads of a just-closed image may hold the lock briefly.
/// Another process cannot hold it, because the data folder has its own lock.
const LOCK_ERROR: &str = "could not acquire lock";
const LOCK_WAIT_MAX: Duration = Duration::from_secs(10);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Opening takes time in proportion to the size of the files, so a large tree may cache this fraction of it.
const DISK_BYTES_PER_CACHED_BYTE: u64 = 32;

/// A sled database that is opened when it is needed.
///
/// sled keeps hundreds of pages in memory regardless of its cache limit, so the database is closed whenever a
/// cache's worth of values has passed through it.
pub(super) struct Tree {
    folder: PathBuf,
    cache_bytes: u64,
    /// Receives each measurement of the disk space, so that status need not list the files.
    measured_bytes: Arc<AtomicU64>,
    database: Option<sled::Db>,
    /// The bytes that may still be read or written before the database is closed.
    bytes_until_close: u64,
}

/// Runs `work` and converts a panic into an error. sled may panic on damaged files.
fn catch_sled_panic<T>(what: &str, work: impl FnOnce() -> sled::Result<T>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("sled panicked while trying to {what} the image")),
    }
}

impl Tree {
    pub(super) fn new(folder: PathBuf, cache_bytes: u64, measured_bytes: Arc<AtomicU64>) -> Self {
        Self {
            folder,
            cache_bytes,
            measured_bytes,
            database: None,
            bytes_until_close: 0,
        }
    }

    pub(super) fn get(&mut self, name: &[u8]) -> Result<Option<sled::IVec>, String> {
        let database = self.database()?;
        let value = catch_sled_panic("read", || database.get(name))?;
        self.count_cached(value.as_ref().map_or(0, |value| value.len()))?;
        Ok(value)
    }

    /// Writes a value. After a crash, sled has the writes up to some point, in their order.
    pub(super) fn insert(&mut self, name: &[u8], value: &[u8]) -> Result<(), String> {
        let database = self.database()?;
        catch_sled_panic("write", || database.insert(name, value))?;
        self.count_cached(value.len())
    }

    /// Writes the inserted values to disk.
    pub(super) fn flush(&self) -> Result<(), String> {
        match &self.database {
            Some(database) => catch_sled_panic("flush", || database.flush()).map(drop),
            None => Ok(()),
        }
    }

    /// Writes everything to disk and frees sled's memory. Dropping a sled database can panic if its
    /// background thread failed.
    pub(super) fn close(&mut self) -> Result<(), String> {
        let Some(database) = self.database.take() else {
            return Ok(());
        };
        let closed = catch_sled_panic("close", || {
            drop(database);
            Ok(())
        });
        self.measure();
        closed
    }

    /// Closes and deletes the database.
    pub(super) fn wipe(&mut self) -> Result<(), String> {
        // A database that fails to close is deleted all the same.
        let _ = self.close();
        self.measured_bytes.store(0, Ordering::Relaxed);
        let cannot = |error| format!("cannot delete {}: {error}", self.folder.display());
        match fs::symlink_metadata(&self.folder) {
            Ok(found) if found.is_dir() => fs::remove_dir_all(&self.folder).map_err(cannot),
            Ok(_) => fs::remove_file(&self.folder).map_err(cannot),
            Err(_) => Ok(()),
        }
    }

    /// Returns the disk space that the database occupies, in bytes.
    pub(super) fn measure(&self) -> u64 {
        let bytes = folder_bytes(&self.folder);
        self.measured_bytes.store(bytes, Ordering::Relaxed);
        bytes
    }

    fn database(&mut self) -> Result<&sled::Db, String> {
        let database = match self.database.take() {
            Some(database) => database,
            None => {
                let share = self.measure() / DISK_BYTES_PER_CACHED_BYTE;
                self.bytes_until_close = self.cache_bytes.max(share);
                self.open()?
            }
        };
        Ok(self.database.insert(database))
    }

    fn open(&self) -> Result<sled::Db, String> {
        let started = Instant::now();
        loop {
            let opened = catch_sled_panic("open", || {
                sled::Config::new()
                    .path(&self.folder)
                    .cache_capacity(self.cache_bytes)
                    // The thread that flushes also compacts the file, which keeps an idle node writing for as long as
                    // the file is large. Without it, sled compacts a little with each page that it rewrites anyway.
                    .flush_every_ms(None)
                    .open()
            });
            match opened {
                Err(error) if error.contains(LOCK_ERROR) && started.elapsed() < LOCK_WAIT_MAX => {
                    thread::sleep(LOCK_RETRY_INTERVAL)
                }
                opened => return opened,
            }
        }
    }

    fn count_cached(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes_until_close = self.bytes_until_close.saturating_sub(bytes as u64);
        match self.bytes_until_close {
            0 => self.close(),
            _ => Ok(()),
        }
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        if let Err(reason) = self.close() {
            tracing::warn!(%reason, "cannot close the state image; it will be checked at the next start");
        }
    }
}

/// Returns the space that a folder occupies, skipping files that disappear during the scan.
fn folder_bytes(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let bytes = entries.filter_map(|entry| {
        let found = entry.metadata().ok()?;
        Some(if found.is_dir() {
            folder_bytes(&entry.path())
        } else {
            found.blocks() * 512
        })
    });
    bytes.sum()
}
