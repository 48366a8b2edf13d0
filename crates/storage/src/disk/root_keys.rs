//! Re-wraps the storage key when the region's root key is replaced. In between, either root key opens the
//! folder, so a crash at any point leaves it readable.

use super::DataFolder;
use super::format::{self, IdentityRow, PURPOSE, storage_key_aad};
use crate::encryption::RootKey;
use crate::error::StorageError;

/// The most wrapped copies of the storage key besides the first. More than one exists only if rotations were
/// cancelled and begun again before this node could follow.
const OTHER_COPIES_MAX: usize = 64;

impl DataFolder {
    /// Durably lets `root_key` open the folder, in addition to the keys that already do. Blocks on disk I/O.
    /// Calls of this function and [`DataFolder::keep_only_root_key`] must not overlap.
    ///
    /// # Errors
    /// [`StorageError::RootKey`], or an error of the storage engine.
    pub fn add_root_key(&self, root_key: &dyn RootKey) -> Result<(), StorageError> {
        let mut row = format::read_identity_row(&self.log.database())?;
        if row.copies().any(|copy| self.opens(root_key, copy)) {
            return Ok(());
        }
        if row.other_wrapped_storage_keys.len() >= OTHER_COPIES_MAX {
            let reason = "the storage key is wrapped by too many root keys";
            return Err(StorageError::Corrupt(reason.to_owned()));
        }
        row.other_wrapped_storage_keys.push(self.wrap(root_key)?);
        format::write_identity_row(&self.log.database(), &row)
    }

    /// Durably makes `root_key` the only key that opens the folder. Blocks on disk I/O.
    ///
    /// # Errors
    /// As [`DataFolder::add_root_key`].
    pub fn keep_only_root_key(&self, root_key: &dyn RootKey) -> Result<(), StorageError> {
        let row = format::read_identity_row(&self.log.database())?;
        if row.other_wrapped_storage_keys.is_empty() && self.opens(root_key, &row.wrapped_storage_key) {
            return Ok(());
        }
        let row = IdentityRow {
            wrapped_storage_key: self.wrap(root_key)?,
            other_wrapped_storage_keys: Vec::new(),
            ..row
        };
        format::write_identity_row(&self.log.database(), &row)
    }

    /// Wraps the storage key, and checks that the result unwraps to it.
    fn wrap(&self, root_key: &dyn RootKey) -> Result<Vec<u8>, StorageError> {
        let aad = storage_key_aad(&self.identity, self.store_id);
        let wrapped = root_key.wrap(PURPOSE, &aad, self.cipher.key());
        let wrapped = wrapped.map_err(|error| StorageError::RootKey(error.to_string()))?;
        if !self.opens(root_key, &wrapped) {
            return Err(StorageError::Tampered("the re-wrapped storage key".to_owned()));
        }
        Ok(wrapped)
    }

    fn opens(&self, root_key: &dyn RootKey, wrapped: &[u8]) -> bool {
        let aad = storage_key_aad(&self.identity, self.store_id);
        let opened = root_key.unwrap(PURPOSE, &aad, wrapped);
        opened.is_ok_and(|key| key[..] == self.cipher.key()[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::tests::{TestRootKey, identity, open, options};

    #[test]
    fn folder_opens_with_exactly_the_added_and_kept_root_keys() {
        let folder = tempfile::TempDir::new().unwrap();
        let with = |key| DataFolder::open(folder.path(), &identity(1), &TestRootKey(key), options());
        let opened_by = || [7, 8, 9].map(|key| with(key).is_ok());
        open(folder.path()).add_root_key(&TestRootKey(8)).unwrap();
        assert_eq!(opened_by(), [false, true, true]);
        with(8).unwrap().keep_only_root_key(&TestRootKey(9)).unwrap();
        assert_eq!(opened_by(), [false, false, true]);
        with(9).unwrap().keep_only_root_key(&TestRootKey(7)).unwrap();
        assert_eq!(opened_by(), [true, false, false]);
    }
}
