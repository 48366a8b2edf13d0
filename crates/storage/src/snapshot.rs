//! Snapshots of the applied state. Like the log, the current snapshot must not be lost.
//!
//! A snapshot, whether built locally or received from a peer, is published in these steps: write a temporary
//! file, fdatasync, rename, fsync the directory, and durably write the index row to the log's database. Only
//! the file named by the index row is valid. Any other file is left over from a crash and is deleted at
//! startup. The caller may purge the log only after the snapshot is published.
//!
//! ```text
//! file    = "CKMSSNAP" | format version u32be | frame 0 (header) | frames 1..=n (rows) | frame n+1 (trailer)
//! frame   = length u32be | first 8 bytes of SHA-256(body) | body = encrypt(plaintext)
//! header  = cluster, region, log id, meta
//! rows    = field(key) field(value) ..., at most 1 MiB
//! trailer = state hash, number of rows, number of row frames
//! AAD     = (region, kind, log index, frame number)
//! ```
//!
//! The functions in this module block on disk I/O, so call them from a blocking thread.

mod build;
mod check;
mod frame;
mod read;
mod receive;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use bytes::Bytes;
use prost::Message;

pub use check::SnapshotHealth;
pub use read::{SnapshotChunk, SnapshotReader, SnapshotRows};
pub use receive::SnapshotReceiver;

use crate::disk::{DataFolder, FolderOwner, sync_folder};
use crate::encryption::StorageCipher;
use crate::error::StorageError;
use crate::log::{LogMark, LogStore};
use crate::state_hash::StateHash;

const ROW_SNAPSHOT: &str = "snapshot";

/// The snapshot format version that this binary writes, and the newest that it reads.
pub const SNAPSHOT_FORMAT_VERSION: u32 = 1;

/// The bounds of the size at which a log is replaced by a snapshot. Between them, the free space decides.
pub(crate) const LONG_LOG_BYTES_MIN: u64 = 8 << 20;
const LONG_LOG_BYTES_MAX: u64 = 64 << 20;

/// Size limits for snapshots.
#[derive(Clone, Debug)]
pub struct SnapshotOptions {
    /// The maximum plaintext size of one chunk of rows. The largest row must fit.
    pub chunk_bytes_max: usize,
    /// The maximum size of a snapshot file, whether built or received.
    pub snapshot_bytes_max: u64,
}

impl Default for SnapshotOptions {
    fn default() -> Self {
        Self {
            chunk_bytes_max: 1 << 20,
            snapshot_bytes_max: 16 << 30,
        }
    }
}

/// The description of a snapshot, as stored in the index row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// The last log entry that the snapshot includes.
    pub last: LogMark,
    /// The membership and any other state that is not stored in rows. It is opaque to this crate.
    pub meta: Bytes,
    /// The hash of the snapshot's rows.
    pub state_hash: StateHash,
    /// The number of rows.
    pub rows: u64,
    /// Size of the file in bytes.
    pub size_bytes: u64,
    pub(crate) file_name: String,
}

impl SnapshotInfo {
    /// Returns the file name, which is unique among this disk's snapshots.
    pub fn name(&self) -> &str {
        &self.file_name
    }
}

/// The stored form of [`SnapshotInfo`]. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
struct IndexRow {
    #[prost(string, tag = "1")]
    file_name: String,
    #[prost(bytes = "vec", tag = "2")]
    last: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    meta: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    state_hash: Vec<u8>,
    #[prost(uint64, tag = "5")]
    rows: u64,
    #[prost(uint64, tag = "6")]
    size_bytes: u64,
}

impl SnapshotInfo {
    pub(crate) fn encode(&self) -> Bytes {
        let row = IndexRow {
            file_name: self.file_name.clone(),
            last: self.last.encode().to_vec(),
            meta: self.meta.to_vec(),
            state_hash: self.state_hash.to_bytes().to_vec(),
            rows: self.rows,
            size_bytes: self.size_bytes,
        };
        row.encode_to_vec().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        let row = IndexRow::decode(bytes)
            .map_err(|error| StorageError::Corrupt(format!("cannot decode the snapshot index: {error}")))?;
        Ok(Self {
            last: LogMark::decode(&row.last)?,
            meta: row.meta.into(),
            state_hash: StateHash::from_bytes(&row.state_hash)?,
            rows: row.rows,
            size_bytes: row.size_bytes,
            file_name: row.file_name,
        })
    }
}

/// Manages a data folder's current snapshot. Cloning is cheap.
#[derive(Clone)]
pub struct SnapshotStore {
    shared: Arc<Shared>,
}

struct Shared {
    folder: PathBuf,
    identity: FolderOwner,
    cipher: Arc<StorageCipher>,
    log: LogStore,
    options: SnapshotOptions,
    /// Locked during publishing, so that an older snapshot never replaces a newer one.
    current: Mutex<Option<SnapshotInfo>>,
    checks: Arc<check::Checks>,
}

impl Shared {
    /// Returns the part of the reserve that a snapshot must leave. It may use the rest only to replace a long log.
    fn reserve_kept_bytes(&self) -> u64 {
        if self.log.stored_bytes() >= LONG_LOG_BYTES_MIN {
            self.log.reserve().revocation_bytes()
        } else {
            u64::MAX
        }
    }
}

impl SnapshotStore {
    /// Verifies the whole current snapshot and deletes files left over from crashes. An unreadable snapshot
    /// is discarded with a warning if the log has never been purged.
    ///
    /// # Errors
    /// [`StorageError::RejoinAsNewNode`] if no readable snapshot covers the purged entries, or
    /// [`StorageError::Io`].
    pub fn open(disk: &DataFolder, options: SnapshotOptions) -> Result<Self, StorageError> {
        let log = disk.log().clone();
        let current = log
            .row(ROW_SNAPSHOT)?
            .map(|row| SnapshotInfo::decode(&row))
            .transpose()?;
        let store = Self {
            shared: Arc::new(Shared {
                folder: disk.snapshot_folder(),
                identity: disk.identity().clone(),
                cipher: disk.cipher(),
                log,
                options,
                current: Mutex::new(None),
                checks: Arc::default(),
            }),
        };
        if let Some(info) = current {
            match store.verify(&info) {
                Ok(()) => {
                    store.shared.checks.trust(&store.path_of(&info));
                    *store.lock() = Some(info);
                }
                Err(error) => store.discard_unreadable(&info, error)?,
            }
        }
        store.check_covers_purged()?;
        store.delete_all_but(store.lock().as_ref())?;
        Ok(store)
    }

    /// Returns the description of the current snapshot.
    pub fn current(&self) -> Option<SnapshotInfo> {
        self.lock().clone()
    }

    /// Whether the log has grown so large that a snapshot should replace it. May block on the file system.
    pub fn is_log_too_long(&self) -> bool {
        let log = &self.shared.log;
        let snapshot_bytes = self.current().map_or(0, |info| info.size_bytes);
        // An entry can occupy twice its size in the log's file.
        let limit = || {
            log.reserve()
                .free_bytes()
                .map_or(LONG_LOG_BYTES_MAX, |free| LONG_LOG_BYTES_MAX.min(free / 4))
        };
        log.stored_bytes() >= LONG_LOG_BYTES_MIN.max(snapshot_bytes) && log.stored_bytes() >= limit()
    }

    /// Opens the current snapshot for reading. The reader stays valid if a newer snapshot replaces it.
    ///
    /// # Errors
    /// [`StorageError::Io`], [`StorageError::Corrupt`] or [`StorageError::Tampered`].
    pub fn read_current(&self) -> Result<Option<SnapshotReader>, StorageError> {
        let current = self.lock();
        let opened = current.as_ref().map(|info| self.reader(info)).transpose();
        opened.inspect_err(|_| self.shared.checks.request())
    }

    /// Builds and publishes a snapshot of `rows`, whose last applied entry is `last`. Returns the current
    /// snapshot, which is a different one if a newer snapshot was published in the meantime.
    ///
    /// # Errors
    /// [`StorageError::TooLarge`] if a row or the file exceeds its limit, [`StorageError::Corrupt`] if the
    /// rows do not match `state_hash`, or [`StorageError::Io`].
    pub fn build<Key: AsRef<[u8]>, Value: AsRef<[u8]>>(
        &self,
        last: LogMark,
        meta: Bytes,
        state_hash: StateHash,
        rows: impl IntoIterator<Item = (Key, Value)>,
    ) -> Result<SnapshotInfo, StorageError> {
        let written = self.write(last, meta, state_hash, rows);
        self.shared.checks.record_write(written.as_ref().err());
        written
    }

    fn write<Key: AsRef<[u8]>, Value: AsRef<[u8]>>(
        &self,
        last: LogMark,
        meta: Bytes,
        state_hash: StateHash,
        rows: impl IntoIterator<Item = (Key, Value)>,
    ) -> Result<SnapshotInfo, StorageError> {
        // Estimate the size from the previous snapshot, which stays on disk until this one is complete.
        let last_bytes = self.current().map_or(0, |info| info.size_bytes);
        self.check_disk_space(last_bytes + last_bytes / 4)?;
        let mut builder = build::Builder::create(&self.shared, last, meta)?;
        for (key, value) in rows {
            builder.row(key.as_ref(), value.as_ref())?;
        }
        builder.finish_rows()?;
        if builder.state_hash() != state_hash {
            return Err(StorageError::Corrupt(format!(
                "the rows of the snapshot hash to {}, but the state hash is {state_hash}",
                builder.state_hash()
            )));
        }
        let (temporary, info) = builder.finish()?;
        self.publish(temporary, info)
    }

    /// Fails early if the disk is known to have no space for `bytes`, instead of filling it.
    fn check_disk_space(&self, bytes: u64) -> Result<(), StorageError> {
        let folder = &self.shared.folder;
        let reserve = self.shared.log.reserve();
        let usable = reserve.held().saturating_sub(self.shared.reserve_kept_bytes());
        match reserve.free_bytes() {
            Some(free) if free.saturating_add(usable) <= bytes => {
                let what = format!(
                    "cannot write a snapshot of about {bytes} bytes to {}",
                    folder.display()
                );
                Err(StorageError::io(what)(io::ErrorKind::StorageFull.into()))
            }
            _ => Ok(()),
        }
    }

    /// Starts receiving a snapshot from a peer. It takes effect only with [`SnapshotReceiver::finish`].
    pub fn receive(&self) -> SnapshotReceiver {
        SnapshotReceiver::new(self.clone())
    }

    /// Makes a synced temporary file the current snapshot, and deletes older ones. If a newer snapshot
    /// exists, changes nothing and returns that one.
    fn publish(
        &self,
        temporary: frame::TemporaryFile,
        info: SnapshotInfo,
    ) -> Result<SnapshotInfo, StorageError> {
        let mut current = self.lock();
        if let Some(newer) = current
            .as_ref()
            .filter(|newer| newer.last.index > info.last.index)
        {
            return Ok(newer.clone());
        }
        let path = self.path_of(&info);
        temporary.rename_to(&path)?;
        sync_folder(&self.shared.folder)?;
        self.shared
            .log
            .put_row_blocking(ROW_SNAPSHOT.to_owned(), Some(info.encode()))?;
        *current = Some(info.clone());
        self.shared.checks.trust(&path);
        self.delete_old(&info);
        tracing::info!(
            index = info.last.index,
            rows = info.rows,
            bytes = info.size_bytes,
            "snapshot is durable"
        );
        Ok(info)
    }

    fn lock(&self) -> MutexGuard<'_, Option<SnapshotInfo>> {
        self.shared.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn path_of(&self, info: &SnapshotInfo) -> PathBuf {
        self.shared.folder.join(&info.file_name)
    }

    fn reader(&self, info: &SnapshotInfo) -> Result<SnapshotReader, StorageError> {
        SnapshotReader::open(
            &self.path_of(info),
            info.clone(),
            self.shared.identity.clone(),
            Arc::clone(&self.shared.cipher),
            Arc::clone(&self.shared.checks),
        )
    }

    fn verify(&self, info: &SnapshotInfo) -> Result<(), StorageError> {
        self.reader(info)?.verify()
    }

    /// Discards an unreadable snapshot if the log can replace it, which requires that the log was never
    /// purged. Errors that do not indicate damage, such as a permission error or a newer format, are returned
    /// unchanged.
    fn discard_unreadable(&self, info: &SnapshotInfo, error: StorageError) -> Result<(), StorageError> {
        let lost = match &error {
            StorageError::Io { source, .. } => {
                matches!(
                    source.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof
                )
            }
            StorageError::NewerFormat { .. } => false,
            _ => true,
        };
        if !lost {
            return Err(error);
        }
        if let Some(purged) = self.shared.log.purged() {
            let reason = error.to_string();
            return Err(StorageError::RejoinAsNewNode {
                reason,
                purged_index: purged.index,
            });
        }
        tracing::warn!(snapshot = info.name(), %error, "snapshot is unreadable; using the log instead");
        self.shared.log.put_row_blocking(ROW_SNAPSHOT.to_owned(), None)
    }

    fn check_covers_purged(&self) -> Result<(), StorageError> {
        let Some(purged) = self.shared.log.purged() else {
            return Ok(());
        };
        let reason = match self.lock().as_ref() {
            Some(info) if info.last.index >= purged.index => return Ok(()),
            Some(info) => format!("it ends at index {}", info.last.index),
            None => "no snapshot exists".to_owned(),
        };
        Err(StorageError::RejoinAsNewNode {
            reason,
            purged_index: purged.index,
        })
    }

    /// Deletes the snapshots that `info` replaces. Any that cannot be deleted now are deleted at the next
    /// start.
    fn delete_old(&self, info: &SnapshotInfo) {
        // Keep temporary files: they belong to snapshots that are still being written.
        let old = |path: &Path| {
            path.extension()
                .is_some_and(|extension| extension == frame::EXTENSION)
        };
        if let Err(error) = self.delete_where(|path| old(path) && path != self.path_of(info)) {
            tracing::warn!(%error, "cannot delete an old snapshot");
        }
    }

    fn delete_all_but(&self, kept: Option<&SnapshotInfo>) -> Result<(), StorageError> {
        let kept = kept.map(|info| self.path_of(info));
        self.delete_where(|path| Some(path) != kept.as_deref())
    }

    fn delete_where(&self, delete: impl Fn(&Path) -> bool) -> Result<(), StorageError> {
        let folder = &self.shared.folder;
        let cannot = || format!("cannot clean {}", folder.display());
        for entry in fs::read_dir(folder).map_err(StorageError::io(cannot()))? {
            let path = entry.map_err(StorageError::io(cannot()))?.path();
            if delete(&path) {
                tracing::info!(file = %path.display(), "deleting an obsolete snapshot file");
                fs::remove_file(&path).map_err(StorageError::io(cannot()))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
