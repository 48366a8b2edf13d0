//! A node's data folder: its owner, its boot count, and what it knows about its peers' disks.
//!
//! ```text
//! audit/       the audit trail, unless it is configured elsewhere (see kms-trail)
//! before-N/    what the folder held before generation N replaced it
//! generation   tells the folder from the earlier ones of its node id, unless it is 0
//! lock         locked while a process uses the folder
//! seal/        the sealed copies of the root key (see kms-seal)
//! reserve      disk space reserved for the log
//! log.redb     log, vote, committed log id, purge point, snapshot index, identity, boot count, peers,
//!              log positions of other regions, superseded marker
//! snapshots/   snapshot files
//! image/       the rebuildable image of the applied state (sled)
//! ```
//!
//! A node that forgets its votes or log entries breaks Raft's safety, so peers must detect a wiped or
//! rolled-back disk. Formatting generates a random [`StoreId`], which exposes a wiped disk. Every open raises
//! the boot count, which exposes an old copy. A folder that a peer has identified as an old copy is marked as
//! superseded and can never be opened again.

mod boot;
mod copy;
mod format;
mod owner;
mod peers;
mod regions;
mod replacement;
mod root_keys;
mod superseded;
mod trail;

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use redb::Database;
use zeroize::Zeroizing;

pub use boot::Boot;
pub(crate) use format::sync_folder;
pub use owner::{FolderOwner, StoreId};
pub use peers::{PeerPresence, PeerRefused};
pub use replacement::{Replacement, is_formatted, read_generation, write_generation};

use crate::disk_space::{DiskSpace, LOG_DISK_FULL_MESSAGE, Reserve, ReserveRefiller};
use crate::encryption::{RootKey, StorageCipher};
use crate::error::StorageError;
use crate::log::{LogOptions, LogStore, table};
use boot::BootCounter;
use peers::PeerTable;

/// The data format version that this binary writes, and the newest that it reads.
pub const DATA_FORMAT_VERSION: u32 = 1;

const LOG_FILE: &str = "log.redb";
const NEW_LOG_FILE: &str = "log.redb.new";
const LOCK_FILE: &str = "lock";
const SNAPSHOT_FOLDER: &str = "snapshots";
const IMAGE_FOLDER: &str = "image";
/// A marker file that exists while a restore into the folder is in progress.
const RESTORING_FILE: &str = "restoring";

/// An open data folder. Dropping it stops the log writer and releases the lock.
pub struct DataFolder {
    path: PathBuf,
    identity: FolderOwner,
    store_id: StoreId,
    generation: u32,
    cipher: Arc<StorageCipher>,
    boot: BootCounter,
    peers: PeerTable,
    log: LogStore,
    pub(crate) image_bytes: Arc<AtomicU64>,
    _refiller: ReserveRefiller,
    _lock: File,
}

/// A log file whose identity has been verified and whose storage key has been unwrapped.
struct OpenedLogFile {
    store_id: StoreId,
    storage_key: Zeroizing<[u8; 32]>,
    database: Database,
    reserve: Arc<Reserve>,
}

impl DataFolder {
    /// Opens the folder and durably raises its boot count. Formats the folder first if it is missing or
    /// empty. Blocks on disk I/O.
    ///
    /// # Errors
    /// [`StorageError::Locked`], [`StorageError::NewerFormat`], [`StorageError::IdentityMismatch`],
    /// [`StorageError::RootKey`], [`StorageError::Superseded`], [`StorageError::RestoreUnfinished`],
    /// [`StorageError::Corrupt`], [`StorageError::Tampered`] or [`StorageError::Io`].
    pub fn open_or_format(
        path: &Path,
        identity: &FolderOwner,
        root_key: &dyn RootKey,
        options: LogOptions,
    ) -> Result<Self, StorageError> {
        let lock = create_and_lock(path)?;
        refuse_unfinished_restore(path)?;
        if !path.join(LOG_FILE).exists() {
            refuse_snapshots_without_log(path)?;
            format::format(path, identity, root_key)?;
        }
        Self::open_locked(path, identity, root_key, options, lock)
    }

    /// Opens a folder that is already formatted.
    ///
    /// # Errors
    /// [`StorageError::NotFormatted`], or any error of [`DataFolder::open_or_format`].
    pub fn open(
        path: &Path,
        identity: &FolderOwner,
        root_key: &dyn RootKey,
        options: LogOptions,
    ) -> Result<Self, StorageError> {
        if !path.join(LOG_FILE).exists() {
            return Err(StorageError::NotFormatted(path.to_owned()));
        }
        let lock = acquire_lock(path)?;
        refuse_unfinished_restore(path)?;
        Self::open_locked(path, identity, root_key, options, lock)
    }

    /// Formats an empty folder as the target of a restore. The folder cannot be opened normally until
    /// [`DataFolder::end_restore`] is called. If an earlier restore was interrupted, its files are deleted
    /// first.
    ///
    /// # Errors
    /// [`StorageError::NotEmpty`], or any error of [`DataFolder::open_or_format`].
    pub fn begin_restore(
        path: &Path,
        identity: &FolderOwner,
        generation: u32,
        root_key: &dyn RootKey,
        options: LogOptions,
    ) -> Result<Self, StorageError> {
        let lock = create_and_lock(path)?;
        let mark = path.join(RESTORING_FILE);
        prepare_for_restore(path, mark.exists())?;
        File::create(&mark).map_err(StorageError::io(format!("cannot create {}", mark.display())))?;
        sync_folder(path)?;
        write_generation(path, generation)?;
        format::format(path, identity, root_key)?;
        Self::open_locked(path, identity, root_key, options, lock)
    }

    /// Marks the restore as finished, so that the folder can be opened normally. The restored state must
    /// already be durable.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn end_restore(&self) -> Result<(), StorageError> {
        let mark = self.path.join(RESTORING_FILE);
        fs::remove_file(&mark).map_err(StorageError::io(format!("cannot remove {}", mark.display())))?;
        sync_folder(&self.path)
    }

    fn open_locked(
        path: &Path,
        identity: &FolderOwner,
        root_key: &dyn RootKey,
        options: LogOptions,
        lock: File,
    ) -> Result<Self, StorageError> {
        // Open the reserve first: redb may need its space to repair the log after a crash on a full disk.
        let reserve = Reserve::open(
            path,
            options.reserve_bytes,
            Arc::clone(&options.disk),
            LOG_DISK_FULL_MESSAGE,
        )?;
        let reserve = Arc::new(reserve);
        let database = table::open_database(&path.join(LOG_FILE), options.cache_bytes, &reserve)?;
        let (store_id, storage_key) = format::read_identity(&database, identity, root_key)?;
        let opened = OpenedLogFile {
            store_id,
            storage_key,
            database,
            reserve,
        };
        Self::start(path, identity, opened, options, lock)
    }

    fn start(
        path: &Path,
        identity: &FolderOwner,
        opened: OpenedLogFile,
        options: LogOptions,
        lock: File,
    ) -> Result<Self, StorageError> {
        let OpenedLogFile {
            store_id,
            storage_key,
            database,
            reserve,
        } = opened;

        for folder in [SNAPSHOT_FOLDER, IMAGE_FOLDER] {
            let folder = path.join(folder);
            fs::create_dir_all(&folder)
                .map_err(StorageError::io(format!("cannot create {}", folder.display())))?;
        }
        sync_folder(path)?;

        let cipher = Arc::new(StorageCipher::new(storage_key, identity.node_id));
        let refiller = ReserveRefiller::start(&reserve)?;
        let log = LogStore::start(database, Arc::clone(&cipher), options, reserve)?;

        superseded::refuse_superseded(&log)?;
        let boot = BootCounter::open(&log)?;
        let peers = PeerTable::open(&log)?;

        Ok(Self {
            path: path.to_owned(),
            identity: identity.clone(),
            store_id,
            generation: read_generation(path)?,
            cipher,
            boot,
            peers,
            log,
            image_bytes: Arc::default(),
            _refiller: refiller,
            _lock: lock,
        })
    }

    /// Returns the folder's Raft log.
    pub fn log(&self) -> &LogStore {
        &self.log
    }

    /// Returns the random id generated when the folder was formatted. The Raft membership and every internal
    /// RPC carry it.
    pub fn store_id(&self) -> StoreId {
        self.store_id
    }

    /// Returns the number that tells this folder from the earlier ones of its node id.
    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// Returns the node that owns the folder.
    pub fn identity(&self) -> &FolderOwner {
        &self.identity
    }

    /// Returns the boot count and nonce to send with an internal RPC. They change over time, so do not cache
    /// them.
    pub fn boot(&self) -> Boot {
        self.boot.current()
    }

    /// Raises the boot count and generates a new nonce. The node calls this periodically, once a peer has
    /// accepted the current count. [`DataFolder::boot`] returns the new values only after the count is
    /// durable.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a log write has failed.
    pub async fn raise_boot_count(&self) -> Result<Boot, StorageError> {
        self.boot.raise(&self.log).await
    }

    /// Durably marks this folder as an old copy, so that it can never be opened again. `by_node` is the peer
    /// that has seen a newer boot of this node.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a log write has failed.
    pub async fn mark_superseded(&self, by_node: u64, reason: String) -> Result<(), StorageError> {
        superseded::mark(&self.log, by_node, reason).await
    }

    /// Validates the store id and boot count that a peer presents, and durably records them if they are new.
    /// `expected` is the peer's store id according to the Raft membership, if it has one.
    ///
    /// # Errors
    /// [`PeerRefused`] if the peer's request must be rejected.
    pub async fn check_peer(
        &self,
        node_id: u64,
        presence: PeerPresence,
        expected: Option<StoreId>,
    ) -> Result<(), PeerRefused> {
        self.peers.check(&self.log, node_id, presence, expected).await
    }

    /// Returns the sequence number and digest of the audit trail line most recently saved with
    /// [`DataFolder::save_trail_head`].
    ///
    /// # Errors
    /// If the row cannot be decoded.
    pub fn trail_head(&self) -> Result<Option<(u64, [u8; 32])>, StorageError> {
        trail::head(&self.log)
    }

    /// Durably saves the sequence number and digest of the newest audit trail line.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a log write has failed.
    pub async fn save_trail_head(&self, sequence: u64, digest: [u8; 32]) -> Result<(), StorageError> {
        trail::record_head(&self.log, sequence, digest).await
    }

    /// Returns the disk's free and reserved space, and whether changes are being rejected. Costs one fast
    /// system call.
    pub fn space(&self) -> DiskSpace {
        self.log.reserve().space()
    }

    /// Returns the folder's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the folder that holds the snapshot files.
    pub fn snapshot_folder(&self) -> PathBuf {
        self.path.join(SNAPSHOT_FOLDER)
    }

    /// Returns the disk space that the image occupied when it was last read or written.
    pub fn image_bytes(&self) -> u64 {
        self.image_bytes.load(Ordering::Relaxed)
    }

    /// Returns the folder that holds the image.
    pub fn image_folder(&self) -> PathBuf {
        self.path.join(IMAGE_FOLDER)
    }

    /// Returns the cipher for this folder's storage key.
    pub fn cipher(&self) -> Arc<StorageCipher> {
        Arc::clone(&self.cipher)
    }
}

/// Creates the folder if necessary, restricts it to its owner, and locks it.
fn create_and_lock(path: &Path) -> Result<File, StorageError> {
    fs::create_dir_all(path).map_err(StorageError::io(format!(
        "cannot create data folder {}",
        path.display()
    )))?;
    restrict_to_owner(path)?;
    acquire_lock(path)
}

fn acquire_lock(path: &Path) -> Result<File, StorageError> {
    let lock_path = path.join(LOCK_FILE);
    let what = format!("cannot lock {}", lock_path.display());
    let lock = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&lock_path)
        .map_err(StorageError::io(what.clone()))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(StorageError::Locked(path.to_owned())),
        Err(TryLockError::Error(error)) => Err(StorageError::io(what)(error)),
    }
}

fn refuse_unfinished_restore(path: &Path) -> Result<(), StorageError> {
    if path.join(RESTORING_FILE).exists() {
        return Err(StorageError::RestoreUnfinished(path.to_owned()));
    }
    Ok(())
}

/// The folder that a newly created file system has in its root.
const FILE_SYSTEM_FOLDER: &str = "lost+found";

/// The folder of the node's seals, which must exist before a restore can be unsealed.
const SEAL_FOLDER: &str = "seal";

/// The folder of renewed certificates, which a sealed node can receive before a restore.
const CERTIFICATE_FOLDER: &str = "certificates";

/// Checks that the folder is empty, or empties it if it holds an interrupted restore. Never deletes other
/// data.
fn prepare_for_restore(path: &Path, was_interrupted: bool) -> Result<(), StorageError> {
    let cannot = || format!("cannot empty {}", path.display());
    for entry in fs::read_dir(path).map_err(StorageError::io(cannot()))? {
        let entry = entry.map_err(StorageError::io(cannot()))?;
        let preserved = [
            LOCK_FILE,
            RESTORING_FILE,
            FILE_SYSTEM_FOLDER,
            SEAL_FOLDER,
            CERTIFICATE_FOLDER,
        ];
        if preserved.iter().any(|name| entry.file_name() == *name) {
            continue;
        }
        if !was_interrupted {
            return Err(StorageError::NotEmpty(path.to_owned()));
        }
        let removed = if entry.path().is_dir() {
            fs::remove_dir_all(entry.path())
        } else {
            fs::remove_file(entry.path())
        };
        removed.map_err(StorageError::io(cannot()))?;
    }
    Ok(())
}

/// Rejects a folder that has snapshots but no log. It has lost its log, and formatting would hide that.
fn refuse_snapshots_without_log(path: &Path) -> Result<(), StorageError> {
    let folder = path.join(SNAPSHOT_FOLDER);
    let Ok(mut entries) = fs::read_dir(&folder) else {
        return Ok(());
    };
    if entries.next().is_none() {
        return Ok(());
    }
    Err(StorageError::Corrupt(format!(
        "{} contains snapshots but {LOG_FILE} is missing; empty the folder, start the node and run \
         `kmsctl recover`",
        path.display()
    )))
}

/// Makes the folder accessible only to its owner (mode 0700).
fn restrict_to_owner(path: &Path) -> Result<(), StorageError> {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700)).map_err(StorageError::io(format!(
        "cannot set the permissions of {}",
        path.display()
    )))
}

#[cfg(test)]
pub(crate) mod tests;
