//! Reserves disk space so that the log can still be written when the disk is full.
//!
//! The data folder contains a file named `reserve`, which holds allocated blocks and no data. When a log
//! write fails because the disk is full, the reserve file is shortened and the write is retried
//! (`log/file.rs`), so the node keeps running. The layers above then accept only essential writes (see
//! [`Writable`]) until space is freed and the reserve has been refilled.

use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::error::StorageError;
use crate::random;

mod reserved_space;

pub use reserved_space::ReservedSpace;

/// The most space that is preallocated to a file each time the reserve is used, so that other processes cannot
/// take it.
const CHUNK_BYTES_MAX: u64 = 1 << 20;

const RESERVE_FILE: &str = "reserve";

/// The reserve grows in steps of this size, so that it can be partly filled on a nearly full disk.
const STEP_BYTES: u64 = 4 << 20;

/// The interval between attempts to refill a depleted reserve.
const REFILL_INTERVAL: Duration = Duration::from_secs(1);

/// The disk operations that the log uses. The server overrides those that the standard library lacks, and
/// tests override them to inject failures.
pub trait DiskCalls: Debug + Send + Sync {
    /// Returns the bytes available to this process on the file system of `folder`, or `None` if unknown.
    ///
    /// # Errors
    /// Any operating system error.
    fn free_bytes(&self, _folder: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }

    /// Allocates `bytes` of disk blocks at `offset` and extends the file to cover them.
    ///
    /// # Errors
    /// Any operating system error, including [`io::ErrorKind::StorageFull`].
    fn allocate(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        allocate_by_writing(file, offset, bytes)
    }

    /// Allocates `bytes` of disk blocks at `offset` without changing the file's length, so that later writes
    /// there need no free space. Does nothing where this is unsupported.
    ///
    /// # Errors
    /// Any operating system error.
    fn allocate_ahead(&self, _file: &File, _offset: u64, _bytes: u64) -> io::Result<()> {
        Ok(())
    }

    /// Drops a synced file from the page cache, so that the next read reaches the disk. Does nothing where
    /// this is unsupported.
    fn drop_cache(&self, _file: &File) {}

    /// Writes all of `bytes` at `offset`.
    ///
    /// # Errors
    /// Any operating system error.
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    /// Waits until the file's data is durable.
    ///
    /// # Errors
    /// Any operating system error. After a failed sync, the file's contents on disk are unknown.
    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }
}

/// The [`DiskCalls`] implementation that uses only the standard library.
#[derive(Debug)]
pub struct PlainDisk;

impl DiskCalls for PlainDisk {}

/// Allocates blocks by writing random bytes, which the file system can neither compress nor deduplicate. This
/// is the fallback where `fallocate` is unavailable.
///
/// # Errors
/// Any operating system error.
pub fn allocate_by_writing(file: &File, offset: u64, bytes: u64) -> io::Result<()> {
    let mut block = vec![0; 1 << 16];
    let mut written = 0;
    while written < bytes {
        random::fill(&mut block);
        let length = (bytes - written).min(block.len() as u64);
        let part = block
            .get(..usize::try_from(length).unwrap_or(0))
            .unwrap_or(&block);
        file.write_all_at(part, offset + written)?;
        written += length;
    }
    Ok(())
}

/// Returns whether the error means that the disk is full or the user's quota is exhausted.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Which writes the log still has space for, ordered from the most restrictive level to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Writable {
    /// Only writes that keep the node in the Raft group: votes, boot counts and a new leader's first entry.
    Membership,
    /// Entries that a leader has already accepted, but no new proposals.
    Accepted,
    /// Revocations that delete, remove or disable something.
    Removals,
    /// Also small changes of policies.
    SmallRevocations,
    /// The disk is full. New proposals are limited to changes that revoke access, which is what the reserve
    /// is for.
    Revocations,
    /// All writes.
    Everything,
}

/// The free and reserved space on a folder's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// The bytes available to this process on the file system, or `None` if unknown.
    pub free_bytes: Option<u64>,
    /// The current size of the reserve. The file system counts it as used.
    pub kept_aside_bytes: u64,
    /// The size of a full reserve.
    pub reserved_bytes_max: u64,
    /// Whether the disk is full, so that this node accepts only changes that revoke access.
    pub refuses_changes: bool,
}

/// A file of allocated blocks that are released when a write finds the disk full.
#[derive(Debug)]
pub(crate) struct Reserve {
    folder: PathBuf,
    calls: Arc<dyn DiskCalls>,
    file: Mutex<Option<File>>,
    held_bytes: AtomicU64,
    bytes_max: u64,
    short: AtomicBool,
    /// The message to log when the disk becomes full.
    disk_full_message: &'static str,
}

/// The message logged when the log's disk becomes full.
pub(crate) const LOG_DISK_FULL_MESSAGE: &str =
    "the disk is full: only changes that revoke access are accepted until space is freed";

impl Reserve {
    /// Opens the folder's reserve and fills it as far as the disk allows. If `bytes_max` is 0, no file is
    /// created and writes are never restricted.
    pub(crate) fn open(
        folder: &Path,
        bytes_max: u64,
        calls: Arc<dyn DiskCalls>,
        disk_full_message: &'static str,
    ) -> Result<Self, StorageError> {
        let reserve = Self {
            folder: folder.to_owned(),
            calls,
            held_bytes: AtomicU64::new(0),
            bytes_max,
            short: AtomicBool::new(false),
            file: Mutex::new(None),
            disk_full_message,
        };
        if bytes_max == 0 {
            return Ok(reserve);
        }

        let path = folder.join(RESERVE_FILE);
        let cannot = || StorageError::io(format!("cannot open {}", path.display()));
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(cannot())?;

        let found = file.metadata().map_err(cannot())?;
        // If the folder was copied, the file may now be sparse and reserve nothing.
        let is_real = found.blocks() * 512 >= found.len();
        let held = if is_real { found.len().min(bytes_max) } else { 0 };
        file.set_len(held).map_err(cannot())?;

        reserve.held_bytes.store(held, Ordering::Relaxed);
        *reserve.lock() = Some(file);
        reserve.refill();
        Ok(reserve)
    }

    /// Returns an empty reserve, for files whose writes may fail on a full disk.
    pub(crate) fn none(folder: &Path) -> Arc<Self> {
        Arc::new(Self {
            folder: folder.to_owned(),
            calls: Arc::new(PlainDisk),
            file: Mutex::new(None),
            held_bytes: AtomicU64::new(0),
            bytes_max: 0,
            short: AtomicBool::new(false),
            disk_full_message: LOG_DISK_FULL_MESSAGE,
        })
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) fn calls(&self) -> &dyn DiskCalls {
        &*self.calls
    }

    fn lock(&self) -> MutexGuard<'_, Option<File>> {
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn held(&self) -> u64 {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// Returns which writes the remaining reserve allows.
    ///
    /// The first eighth of the reserve absorbs the writes that were in flight when the disk filled up. A
    /// leader stops proposing when an eighth remains, and a follower stops appending when a sixteenth
    /// remains, so followers have space for everything that their leader accepts. Changes of policies stop
    /// earlier, the large ones first, so that they cannot take the space for disabling a key.
    pub(crate) fn writable(&self) -> Writable {
        if self.bytes_max == 0 || !self.short.load(Ordering::Relaxed) {
            Writable::Everything
        } else if self.held() < self.bytes_max / 16 {
            Writable::Membership
        } else if self.held() < self.bytes_max / 8 {
            Writable::Accepted
        } else if self.held() < self.revocation_bytes() {
            Writable::Removals
        } else if self.held() < self.bytes_max / 2 {
            Writable::SmallRevocations
        } else {
            Writable::Revocations
        }
    }

    /// Returns the share of the reserve that neither policies nor snapshots may use.
    pub(crate) fn revocation_bytes(&self) -> u64 {
        self.bytes_max / 8 * 3
    }

    /// Appends to a file. If the disk is full, uses the reserve down to `kept_bytes`.
    pub(crate) fn write(&self, file: &File, bytes: &[u8], offset: u64, kept_bytes: u64) -> io::Result<()> {
        loop {
            match self.calls.write(file, bytes, offset) {
                Err(full) if is_full(&full) => {
                    let chunk = CHUNK_BYTES_MAX.min(self.bytes_max / 32).max(bytes.len() as u64);
                    // The extra sixteenth is for the file system's metadata.
                    let released = (chunk + chunk / 16).min(self.held().saturating_sub(kept_bytes));
                    if released == 0 || !self.release(released) {
                        return Err(full);
                    }
                    // If another process took the space first, the next write fails and releases more.
                    if let Err(error) = self.calls.allocate_ahead(file, offset, chunk) {
                        tracing::debug!(%error, "cannot preallocate space for the next writes");
                    }
                }
                written => return written,
            }
        }
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.calls.free_bytes(&self.folder).ok().flatten()
    }

    pub(crate) fn space(&self) -> DiskSpace {
        DiskSpace {
            free_bytes: self.free_bytes(),
            kept_aside_bytes: self.held(),
            reserved_bytes_max: self.bytes_max,
            refuses_changes: self.writable() != Writable::Everything,
        }
    }

    /// Releases `bytes`, or all that remains, to the file system, so that the caller can immediately retry a
    /// write. Returns `false` if nothing could be released.
    pub(crate) fn release(&self, bytes: u64) -> bool {
        let file = self.lock();
        let held = self.held();
        let Some(file) = file.as_ref() else {
            return false;
        };
        if held == 0 {
            return false;
        }

        let left = held.saturating_sub(bytes);
        if let Err(error) = file.set_len(left) {
            tracing::error!(%error, folder = %self.folder.display(), "cannot release reserved disk space");
            return false;
        }
        self.set_held(left);
        true
    }

    /// Grows the reserve until it is full or the disk has no more space.
    pub(crate) fn refill(&self) {
        let file = self.lock();
        let Some(file) = file.as_ref() else { return };
        let mut held = self.held();
        while held < self.bytes_max {
            let step = STEP_BYTES.min(self.bytes_max - held);
            if let Err(error) = self.calls.allocate(file, held, step) {
                if !is_full(&error) {
                    tracing::warn!(%error, folder = %self.folder.display(), "cannot reserve disk space");
                }
                // Undo a partial allocation, because the file's length records the size of the reserve.
                if let Err(error) = file.set_len(held) {
                    tracing::warn!(%error, folder = %self.folder.display(), "cannot truncate the reserve");
                }
                break;
            }
            held += step;
        }
        self.set_held(held);
    }

    /// Records the size of the reserve, and logs when writes become restricted or unrestricted. Restrictions
    /// start below seven eighths and end only at a full reserve, which prevents flapping.
    fn set_held(&self, held: u64) {
        self.held_bytes.store(held, Ordering::Relaxed);
        let was_short = self.short.load(Ordering::Relaxed);
        let enough = if was_short {
            self.bytes_max
        } else {
            self.bytes_max / 8 * 7
        };
        let short = held < enough;
        self.short.store(short, Ordering::Relaxed);
        let folder = self.folder.display();
        match (was_short, short) {
            (false, true) => tracing::error!(
                %folder,
                kept_aside_bytes = held,
                "{}", self.disk_full_message
            ),
            (true, false) => tracing::info!(%folder, "the disk has free space again"),
            _ => {}
        }
    }
}

/// A background thread that refills the reserve. Dropping this value stops it.
pub(crate) struct ReserveRefiller {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl ReserveRefiller {
    pub(crate) fn start(reserve: &Arc<Reserve>) -> Result<Self, StorageError> {
        if reserve.bytes_max == 0 {
            return Ok(Self {
                stop: None,
                thread: None,
            });
        }
        let (stop, stopped) = mpsc::channel::<()>();
        let reserve = Arc::clone(reserve);
        let thread = std::thread::Builder::new()
            .name("kms-reserve".to_owned())
            .spawn(move || {
                while stopped.recv_timeout(REFILL_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                    if reserve.held() < reserve.bytes_max {
                        reserve.refill();
                    }
                }
            })
            .map_err(StorageError::io(
                "cannot start the thread that refills the disk reserve",
            ))?;
        Ok(Self {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

impl Drop for ReserveRefiller {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that refills the disk reserve panicked");
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
