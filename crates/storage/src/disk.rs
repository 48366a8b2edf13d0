//! A node's data folder: who it belongs to, which life of the node this is, and whom it has met.
//!
//! ```text
//! audit/       the node's audit trail, unless its configuration has another place for it (crate kms-trail)
//! lock         held while a process uses the folder
//! reserve      room kept aside for the log
//! log.redb     log, vote, committed, purge point, snapshot index, identity, boot counts, peers, other regions, superseded
//! snapshots/   snapshot files
//! image/       the disposable image of the applied state (sled)
//! ```
//!
//! Formatting draws a random [`StoreId`], so that an emptied disk cannot pose as the one that was
//! there before; every open raises the boot count, so that an old copy of a disk cannot either. A folder that a peer
//! has found out as an old copy is marked, and never opened again.

mod boot;
mod copy;
mod format;
mod owner;
mod peers;
mod regions;
mod superseded;
mod trail;

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use redb::Database;
use zeroize::Zeroizing;

pub use boot::Boot;
pub(crate) use format::sync_folder;
pub use owner::{FolderOwner, StoreId};
pub use peers::{PeerPresence, PeerRefused};

use crate::disk_space::{DiskSpace, LOG_DISK_FULL_MESSAGE, Reserve, ReserveRefiller};
use crate::encryption::{RootKey, StorageCipher};
use crate::error::StorageError;
use crate::log::{LogOptions, LogStore, table};
use boot::BootCounter;
use peers::PeerTable;

/// The newest data format this program reads and the one it writes.
pub const DATA_FORMAT_VERSION: u32 = 1;

const LOG_FILE: &str = "log.redb";
const NEW_LOG_FILE: &str = "log.redb.new";
const LOCK_FILE: &str = "lock";
const SNAPSHOT_FOLDER: &str = "snapshots";
const IMAGE_FOLDER: &str = "image";
/// There while a folder gets a state from elsewhere.
const RESTORING_FILE: &str = "restoring";

/// An open data folder. Dropping it ends the log's writer and releases the lock.
pub struct DataFolder {
    path: PathBuf,
    identity: FolderOwner,
    store_id: StoreId,
    cipher: Arc<StorageCipher>,
    boot: BootCounter,
    peers: PeerTable,
    log: LogStore,
    _refiller: ReserveRefiller,
    _lock: File,
}

/// A log file whose identity has been checked.
struct OpenedLogFile {
    store_id: StoreId,
    storage_key: Zeroizing<[u8; 32]>,
    database: Database,
    reserve: Arc<Reserve>,
}

impl DataFolder {
    /// Opens the folder, formatting it first if it is absent or empty, and raises its boot count
    /// durably. Blocks on the disk.
    ///
    /// # Errors
    /// [`StorageError::Locked`], [`StorageError::NewerFormat`], [`StorageError::IdentityMismatch`],
    /// [`StorageError::RootKey`], [`StorageError::Superseded`], [`StorageError::Corrupt`] and
    /// [`StorageError::Tampered`] as their documentation says; [`StorageError::Io`].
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

    /// Opens a folder that must have been formatted before.
    ///
    /// # Errors
    /// [`StorageError::NotFormatted`], and as [`DataFolder::open_or_format`].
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

    /// Formats an empty folder that gets a state from elsewhere. Until [`DataFolder::end_restore`] nobody else opens it; one in which
    /// this broke off begins again.
    ///
    /// # Errors
    /// [`StorageError::NotEmpty`], and as [`DataFolder::open_or_format`].
    pub fn begin_restore(
        path: &Path,
        identity: &FolderOwner,
        root_key: &dyn RootKey,
        options: LogOptions,
    ) -> Result<Self, StorageError> {
        let lock = create_and_lock(path)?;
        let mark = path.join(RESTORING_FILE);
        prepare_for_restore(path, mark.exists())?;
        File::create(&mark).map_err(StorageError::io(format!("cannot create {}", mark.display())))?;
        sync_folder(path)?;
        format::format(path, identity, root_key)?;
        Self::open_locked(path, identity, root_key, options, lock)
    }

    /// The state is there, and durable: the folder is one like any other.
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
        // First of all, so that a log that was not closed can be repaired on a full disk.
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
        let log = LogStore::start(Arc::new(database), Arc::clone(&cipher), options, reserve)?;
        superseded::refuse_superseded(&log)?;
        let boot = BootCounter::open(&log)?;
        let peers = PeerTable::open(&log)?;
        Ok(Self {
            path: path.to_owned(),
            identity: identity.clone(),
            store_id,
            cipher,
            boot,
            peers,
            log,
            _refiller: refiller,
            _lock: lock,
        })
    }

    /// The log of this folder.
    pub fn log(&self) -> &LogStore {
        &self.log
    }

    /// The random id of this formatted disk, carried in membership and in every internal call.
    pub fn store_id(&self) -> StoreId {
        self.store_id
    }

    /// Whom the folder belongs to.
    pub fn identity(&self) -> &FolderOwner {
        &self.identity
    }

    /// The boot count and nonce to put into every internal call, read anew for each call.
    pub fn boot(&self) -> Boot {
        self.boot.current()
    }

    /// Raises the boot count with a new nonce; called periodically, once a peer has accepted the present one. Calls
    /// carry the new pair only after it is durable.
    ///
    /// # Errors
    /// When the log's store is poisoned.
    pub async fn raise_boot_count(&self) -> Result<Boot, StorageError> {
        self.boot.raise(&self.log).await
    }

    /// Marks this folder as an old copy, because node `by_node` has seen a newer life of the same node: it will never
    /// be opened again. Durable when this returns.
    ///
    /// # Errors
    /// When the log's store is poisoned.
    pub async fn mark_superseded(&self, by_node: u64, reason: String) -> Result<(), StorageError> {
        superseded::mark(&self.log, by_node, reason).await
    }

    /// Judges what a peer says about itself; a change of what is remembered is durable before this
    /// returns. `expected` is the store id that membership holds for this node id, if it holds one.
    ///
    /// # Errors
    /// [`PeerRefused`] when the peer must not be answered.
    pub async fn check_peer(
        &self,
        node_id: u64,
        presence: PeerPresence,
        expected: Option<StoreId>,
    ) -> Result<(), PeerRefused> {
        self.peers.check(&self.log, node_id, presence, expected).await
    }

    /// The newest line of the node's audit trail that was told here: its number and digest.
    ///
    /// # Errors
    /// When the row does not decode.
    pub fn trail_head(&self) -> Result<Option<(u64, [u8; 32])>, StorageError> {
        trail::head(&self.log)
    }

    /// Remembers a newer one, durably.
    ///
    /// # Errors
    /// When the log's store is poisoned.
    pub async fn note_trail_head(&self, sequence: u64, digest: [u8; 32]) -> Result<(), StorageError> {
        trail::record_head(&self.log, sequence, digest).await
    }

    /// How the disk stands: what is free, what is kept aside for the log, and whether changes are refused. Asks the
    /// operating system, which is quick.
    pub fn space(&self) -> DiskSpace {
        self.log.reserve().space()
    }

    /// The folder itself, for reports of its size.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where snapshot files lie.
    pub fn snapshot_folder(&self) -> PathBuf {
        self.path.join(SNAPSHOT_FOLDER)
    }

    /// Where the disposable image lies.
    pub fn image_folder(&self) -> PathBuf {
        self.path.join(IMAGE_FOLDER)
    }

    /// Seals with this folder's storage key.
    pub fn cipher(&self) -> Arc<StorageCipher> {
        Arc::clone(&self.cipher)
    }
}

/// Locks a folder, which is made if it is not there, and which only its owner may look into.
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
    match path.join(RESTORING_FILE).exists() {
        true => Err(StorageError::RestoreUnfinished(path.to_owned())),
        false => Ok(()),
    }
}

/// What a new file system has in its first folder.
const FILE_SYSTEM_FOLDER: &str = "lost+found";

/// Removes what a restore has left that broke off; anything else is not touched.
fn prepare_for_restore(path: &Path, was_interrupted: bool) -> Result<(), StorageError> {
    let cannot = || format!("cannot empty {}", path.display());
    for entry in fs::read_dir(path).map_err(StorageError::io(cannot()))? {
        let entry = entry.map_err(StorageError::io(cannot()))?;
        let preserved = [LOCK_FILE, RESTORING_FILE, FILE_SYSTEM_FOLDER];
        if preserved.iter().any(|name| entry.file_name() == *name) {
            continue;
        }
        if !was_interrupted {
            return Err(StorageError::NotEmpty(path.to_owned()));
        }
        let removed = match entry.path().is_dir() {
            true => fs::remove_dir_all(entry.path()),
            false => fs::remove_file(entry.path()),
        };
        removed.map_err(StorageError::io(cannot()))?;
    }
    Ok(())
}

/// A folder that holds snapshots but no log has lost its log: formatting it would hide that.
fn refuse_snapshots_without_log(path: &Path) -> Result<(), StorageError> {
    let folder = path.join(SNAPSHOT_FOLDER);
    let Ok(mut entries) = fs::read_dir(&folder) else {
        return Ok(());
    };
    if entries.next().is_none() {
        return Ok(());
    }
    Err(StorageError::Corrupt(format!(
        "{} contains snapshots but {LOG_FILE} is missing; empty the folder and let the node rejoin as a \
         new node",
        path.display()
    )))
}

/// Only the owner may look inside (Unix mode 0700).
fn restrict_to_owner(path: &Path) -> Result<(), StorageError> {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700)).map_err(StorageError::io(format!(
        "cannot set the permissions of {}",
        path.display()
    )))
}

#[cfg(test)]
pub(crate) mod tests;
