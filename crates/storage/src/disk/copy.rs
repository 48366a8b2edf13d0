//! Opens a copy of a data folder that survived the loss of its region, leaving the original unchanged.

use std::fs::{self, File, TryLockError};
use std::path::Path;

use super::{
    DataFolder, LOCK_FILE, LOG_FILE, SNAPSHOT_FOLDER, acquire_lock, format, refuse_unfinished_restore,
    restrict_to_owner,
};
use crate::encryption::RootKey;
use crate::error::StorageError;
use crate::log::LogOptions;

impl DataFolder {
    /// Copies the log and snapshots of `survivor` to `copy` and opens the copy, regardless of which node
    /// owned it. Anything already at `copy` is deleted. No node may be running on `survivor`.
    ///
    /// # Errors
    /// [`StorageError::NotFormatted`], or any error of [`DataFolder::open_or_format`].
    pub fn open_copy(
        survivor: &Path,
        copy: &Path,
        root_key: &dyn RootKey,
        options: LogOptions,
    ) -> Result<Self, StorageError> {
        if !survivor.join(LOG_FILE).exists() {
            return Err(StorageError::NotFormatted(survivor.to_owned()));
        }
        let _survivor_lock = lock_read_only(survivor)?;
        refuse_unfinished_restore(survivor)?;

        let cannot = || {
            StorageError::io(format!(
                "cannot copy {} to {}",
                survivor.display(),
                copy.display()
            ))
        };
        if copy.exists() {
            fs::remove_dir_all(copy).map_err(cannot())?;
        }
        let snapshots = copy.join(SNAPSHOT_FOLDER);
        fs::create_dir_all(&snapshots).map_err(cannot())?;
        restrict_to_owner(copy)?;

        fs::copy(survivor.join(LOG_FILE), copy.join(LOG_FILE)).map_err(cannot())?;
        if let Ok(files) = fs::read_dir(survivor.join(SNAPSHOT_FOLDER)) {
            for file in files {
                let file = file.map_err(cannot())?;
                fs::copy(file.path(), snapshots.join(file.file_name())).map_err(cannot())?;
            }
        }

        let lock = acquire_lock(copy)?;
        let owner = format::owner_of(copy)?;
        Self::open_locked(copy, &owner, root_key, options, lock)
    }
}

/// Locks the folder without writing to it, because it may be mounted read-only. Returns `None` if the lock
/// file cannot be opened.
fn lock_read_only(path: &Path) -> Result<Option<File>, StorageError> {
    let Ok(lock) = File::open(path.join(LOCK_FILE)) else {
        return Ok(None);
    };
    match lock.try_lock() {
        Ok(()) => Ok(Some(lock)),
        Err(TryLockError::WouldBlock) => Err(StorageError::Locked(path.to_owned())),
        Err(TryLockError::Error(error)) => {
            Err(StorageError::io(format!("cannot lock {}", path.display()))(error))
        }
    }
}
