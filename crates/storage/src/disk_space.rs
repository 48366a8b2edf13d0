//! Writable on the disk: what is free, and what is kept aside for the log.
//!
//! The data folder has a file named `reserve`, whose blocks are allocated and whose contents mean nothing. While the
//! disk has space the log's file grows as it likes. When a write of the log finds none, the reserve becomes that much
//! shorter and the write is repeated (`log/file.rs`), so that a full disk does not stop the node. From then on the
//! layers above let only pass what the reserve is for ([`Writable`]), until there is space and the reserve is whole again.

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

pub use reserved_space::KeptRoom;

const RESERVE_FILE: &str = "reserve";

/// The reserve grows in steps of this size, so that a disk with little space gives what it has.
const STEP_BYTES: u64 = 4 << 20;

/// How often a reserve that is not whole asks the disk for more.
const REFILL_INTERVAL: Duration = Duration::from_secs(1);

/// What the log asks of the disk. The standard library has no calls for the first two, and tests make the others fail.
pub trait DiskCalls: Debug + Send + Sync {
    /// Bytes that this process may still write to the file system of `folder`, if that can be known.
    ///
    /// # Errors
    /// What the operating system says.
    fn free_bytes(&self, _folder: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }

    /// Gives a file real blocks from `offset` on, and makes it that long.
    ///
    /// # Errors
    /// What the operating system says, [`io::ErrorKind::StorageFull`] among it.
    fn allocate(&self, file: &File, offset: u64, bytes: u64) -> io::Result<()> {
        allocate_by_writing(file, offset, bytes)
    }

    /// Gives a file real blocks from `offset` on, and leaves its length as it is: what is written there later needs no more. Where that
    /// cannot be done nothing is.
    ///
    /// # Errors
    /// What the operating system says.
    fn allocate_ahead(&self, _file: &File, _offset: u64, _bytes: u64) -> io::Result<()> {
        Ok(())
    }

    /// Writes all of `bytes` at `offset`.
    ///
    /// # Errors
    /// What the operating system says.
    fn write(&self, file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    /// Waits until what was written is on the disk.
    ///
    /// # Errors
    /// What the operating system says. Whatever it is, nobody knows afterwards what the disk holds.
    fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }
}

/// The calls of the standard library.
#[derive(Debug)]
pub struct PlainDisk;

impl DiskCalls for PlainDisk {}

/// Allocates blocks by writing what neither compresses nor repeats, for file systems that know no other way.
///
/// # Errors
/// What the operating system says.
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

/// Whether an error says that the disk, or what this user may use of it, is full.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// What may still be written to the log; less comes before more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Writable {
    /// Only what keeps the node a member: votes, boot counts, a new leader's first entry.
    Membership,
    /// No new proposal, but those that others have taken already.
    Accepted,
    /// What the reserve is kept for: changes that take rights away. The disk is full.
    KeptAside,
    /// Everything.
    Everything,
}

/// How a data folder's disk stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes that this node may still write to the file system; `None` where that cannot be known.
    pub free_bytes: Option<u64>,
    /// Bytes kept aside for the log at this moment. They count as used on the file system.
    pub kept_aside_bytes: u64,
    /// Bytes that are kept aside while the disk has space.
    pub kept_aside_bytes_max: u64,
    /// Whether the disk is full, so that this node takes only changes that take rights away.
    pub refuses_changes: bool,
}

/// Allocated blocks that only the log can use.
#[derive(Debug)]
pub(crate) struct Reserve {
    folder: PathBuf,
    calls: Arc<dyn DiskCalls>,
    file: Mutex<Option<File>>,
    held_bytes: AtomicU64,
    bytes_max: u64,
    short: AtomicBool,
    /// What it means that the disk is full.
    disk_full_message: &'static str,
}

/// What a full disk means for the log.
pub(crate) const LOG_DISK_FULL_MESSAGE: &str =
    "the disk is full: only changes that revoke access are accepted until space is freed";

impl Reserve {
    /// The reserve of a folder, filled up as far as the disk allows. One of no bytes makes no file and never runs short.
    pub(crate) fn open(
        folder: &Path,
        bytes_max: u64,
        calls: Arc<dyn DiskCalls>,
        disk_full_message: &'static str,
    ) -> Result<Self, StorageError> {
        let path = folder.join(RESERVE_FILE);
        let file = (bytes_max > 0).then(|| {
            File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .mode(0o600)
                .open(&path)
        });
        let cannot = || StorageError::io(format!("cannot open {}", path.display()));
        let file = file.transpose().map_err(cannot())?;
        let reserve = Self {
            folder: folder.to_owned(),
            calls,
            held_bytes: AtomicU64::new(0),
            bytes_max,
            short: AtomicBool::new(false),
            file: Mutex::new(None),
            disk_full_message,
        };
        if let Some(file) = file {
            let found = file.metadata().map_err(cannot())?;
            // A copy of the folder may have holes where the blocks were.
            let is_real = found.blocks() * 512 >= found.len();
            let held = if is_real { found.len().min(bytes_max) } else { 0 };
            file.set_len(held).map_err(cannot())?;
            reserve.held_bytes.store(held, Ordering::Relaxed);
            *reserve.lock() = Some(file);
            reserve.refill();
        }
        Ok(reserve)
    }

    /// None, for files that need not outlast a full disk.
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

    fn held(&self) -> u64 {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// What may be written to the log. What is gone of the reserve when changes are refused was for those under way when the
    /// disk became full. What a leader still takes, its followers have room for: it stops at an eighth and they at a
    /// sixteenth.
    pub(crate) fn writable(&self) -> Writable {
        if self.bytes_max == 0 || !self.short.load(Ordering::Relaxed) {
            Writable::Everything
        } else if self.held() < self.bytes_max / 16 {
            Writable::Membership
        } else if self.held() < self.bytes_max / 8 {
            Writable::Accepted
        } else {
            Writable::KeptAside
        }
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.calls.free_bytes(&self.folder).ok().flatten()
    }

    pub(crate) fn space(&self) -> DiskSpace {
        DiskSpace {
            free_bytes: self.free_bytes(),
            kept_aside_bytes: self.held(),
            kept_aside_bytes_max: self.bytes_max,
            refuses_changes: self.writable() != Writable::Everything,
        }
    }

    /// Gives at least `bytes` back to the file system, for a write that is repeated at once. `false` if nothing is left.
    pub(crate) fn release(&self, bytes: u64) -> bool {
        let file = self.lock();
        let held = self.held();
        let Some(file) = file.as_ref().filter(|_| held > 0) else {
            return false;
        };
        let left = held.saturating_sub(bytes);
        if let Err(error) = file.set_len(left) {
            tracing::error!(%error, folder = %self.folder.display(), "cannot release reserved disk space");
            return false;
        }
        self.set_held(left);
        true
    }

    /// Takes what the disk has, until the reserve is whole.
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
                // What came of the step is given back: the file's length says what is held.
                if let Err(error) = file.set_len(held) {
                    tracing::warn!(%error, folder = %self.folder.display(), "cannot truncate the reserve file");
                }
                break;
            }
            held += step;
        }
        self.set_held(held);
    }

    /// Remembers how much is held, and tells when changes begin or cease to be refused. Between the two lies an eighth of
    /// the reserve, so that they do not take turns.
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

/// Tops the reserve up in the background, until it is dropped.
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
