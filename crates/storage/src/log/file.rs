//! A redb storage backend that keeps working on a full disk.
//!
//! redb writes only to free pages and grows its file sparsely, so a full disk shows up when it writes into a
//! hole. redb cannot recover from a failed write, so this backend releases space from the reserve and
//! retries. The retry rewrites the whole aligned chunk around the write. That allocates the chunk's blocks
//! before another process can take them, so later writes to it need no free space.

use std::fs::File;
use std::io;
use std::ops::Bound;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use redb::backends::FileBackend;
use redb::{BackendError, DatabaseError, StorageBackend};

use crate::disk_space::{Reserve, is_full};

/// The size of the aligned chunk that a retried write allocates.
const CHUNK_BYTES: u64 = 256 << 10;

/// Extra space released for the file system's metadata.
const SLACK_BYTES: u64 = 64 << 10;

#[derive(Debug)]
pub(super) struct LogFile {
    plain: FileBackend,
    file: File,
    reserve: Arc<Reserve>,
    /// Locked exclusively while a chunk is read and written back, so that a concurrent write is not
    /// overwritten.
    chunks: RwLock<()>,
}

impl LogFile {
    /// Opens or creates the file.
    pub(super) fn open(path: &Path, reserve: Arc<Reserve>) -> Result<Self, DatabaseError> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        Ok(Self {
            plain: FileBackend::new(file.try_clone()?),
            file,
            reserve,
            chunks: RwLock::new(()),
        })
    }

    /// Writes `data` using space from the reserve. Releases more each time another process takes the space
    /// first.
    fn write_with_reserve(&self, offset: u64, data: &[u8], full: io::Error) -> io::Result<()> {
        let _alone = self.chunks.write().unwrap_or_else(PoisonError::into_inner);

        // Extend the write to the chunk boundaries, with the bytes that the file already has there.
        let data_end = offset + data.len() as u64;
        let start = offset / CHUNK_BYTES * CHUNK_BYTES;
        let end = data_end
            .next_multiple_of(CHUNK_BYTES)
            .min(self.file.metadata()?.len())
            .max(data_end);

        let length = |from: u64, to: u64| usize::try_from(to - from).map_err(io::Error::other);
        let mut chunk = vec![0; length(start, end)?];
        let (before, rest) = chunk.split_at_mut(length(start, offset)?);
        let (written, after) = rest.split_at_mut(data.len());
        self.file.read_exact_at(before, start)?;
        written.copy_from_slice(data);
        self.file.read_exact_at(after, data_end)?;

        let mut error = full;
        while self.reserve.release(end - start + SLACK_BYTES) {
            match self.reserve.calls().write(&self.file, &chunk, start) {
                Err(again) if is_full(&again) => error = again,
                done => return done,
            }
        }
        Err(error)
    }
}

impl StorageBackend for LogFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.plain.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.plain.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.plain.set_len(len)
    }

    /// Never retries, even on a full disk, because the file's contents are unknown after a failed sync.
    fn sync_data(&self) -> Result<(), BackendError> {
        match self.reserve.calls().sync(&self.file) {
            // The system's message is the same as for a write, and would suggest that the reserve has failed.
            Err(error) if is_full(&error) => {
                let message = format!("a sync failed, which reserved space cannot prevent: {error}");
                Err(io::Error::new(error.kind(), message).into())
            }
            synced => Ok(synced?),
        }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let written = {
            let _shared = self.chunks.read().unwrap_or_else(PoisonError::into_inner);
            self.reserve.calls().write(&self.file, data, offset)
        };
        match written {
            Err(error) if is_full(&error) => Ok(self.write_with_reserve(offset, data, error)?),
            written => Ok(written?),
        }
    }

    fn close(&self) -> Result<(), BackendError> {
        self.plain.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.plain.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.plain.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.plain.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.plain.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.plain.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.plain.query_lock_range(start, end)
    }
}
