//! Replaces the contents of a data folder while its node keeps its id.
//!
//! A running node prepares the new contents in a subfolder, and commits them with one rename. Its next start then
//! exchanges them for the old ones. Each step of that exchange can be repeated after a crash.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use super::{
    IMAGE_FOLDER, LOCK_FILE, LOG_FILE, SEAL_FOLDER, SNAPSHOT_FOLDER, acquire_lock, restrict_to_owner,
    sync_folder,
};
use crate::error::StorageError;

/// The file that holds the folder's generation. Generation 0 has none.
const GENERATION_FILE: &str = "generation";

/// The new contents while they are written, once they are complete, and once the old ones are out of their way.
const PREPARED: &str = "next.partial";
const COMMITTED: &str = "next";
const ARRIVING: &str = "next.arriving";

/// Its presence among the new contents says that the old ones are of no use.
const DISCARD_FILE: &str = "discard";

/// What is set aside. It is all that a restore from the old contents needs.
const KEPT: [&str; 5] = [LOG_FILE, SNAPSHOT_FOLDER, SEAL_FOLDER, "audit", GENERATION_FILE];

/// New contents for a data folder.
pub struct Replacement {
    data_dir: PathBuf,
}

impl Replacement {
    /// Creates the subfolder for the new contents, with a copy of the node's seals.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn begin(data_dir: &Path) -> Result<Self, StorageError> {
        let replacement = Self {
            data_dir: data_dir.to_owned(),
        };
        let path = replacement.path();
        let cannot = || StorageError::io(format!("cannot prepare {}", path.display()));

        remove(&path).map_err(cannot())?;
        fs::create_dir_all(&path).map_err(cannot())?;
        restrict_to_owner(&path)?;

        let (old, new) = (data_dir.join(SEAL_FOLDER), path.join(SEAL_FOLDER));
        if old.is_dir() {
            fs::create_dir(&new).map_err(cannot())?;
            restrict_to_owner(&new)?;
            copy_files(&old, &new).map_err(cannot())?;
            sync_folder(&new)?;
        }
        Ok(replacement)
    }

    /// The folder into which the new contents are written.
    pub fn path(&self) -> PathBuf {
        self.data_dir.join(PREPARED)
    }

    /// Makes the next start of the node use the new contents, and either set the old ones aside or delete them.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn commit(self, keeps_old: bool) -> Result<(), StorageError> {
        let path = self.path();
        let cannot = || StorageError::io(format!("cannot commit {}", path.display()));
        if !keeps_old {
            File::create(path.join(DISCARD_FILE)).map_err(cannot())?;
        }

        sync_folder(&path)?;
        fs::rename(&path, self.data_dir.join(COMMITTED)).map_err(cannot())?;
        sync_folder(&self.data_dir)
    }

    /// The folder that will hold the old contents. The new generation must already be written.
    ///
    /// # Errors
    /// As [`read_generation`].
    pub fn former_folder(&self) -> Result<PathBuf, StorageError> {
        Ok(former_folder(&self.data_dir, read_generation(&self.path())?))
    }

    /// Puts any committed contents in place. Call this before anything else opens the folder.
    ///
    /// # Errors
    /// [`StorageError::Locked`] or [`StorageError::Io`].
    pub fn complete(data_dir: &Path) -> Result<(), StorageError> {
        let (committed, arriving) = (data_dir.join(COMMITTED), data_dir.join(ARRIVING));
        if !committed.exists() && !arriving.exists() {
            return Ok(());
        }
        let _lock = acquire_lock(data_dir)?;
        let cannot = || StorageError::io(format!("cannot replace the contents of {}", data_dir.display()));

        if committed.exists() {
            let former = former_folder(data_dir, read_generation(&committed)?);
            fs::create_dir_all(&former).map_err(cannot())?;
            for name in KEPT.into_iter().filter(|name| data_dir.join(name).exists()) {
                fs::rename(data_dir.join(name), former.join(name)).map_err(cannot())?;
            }
            remove(&data_dir.join(IMAGE_FOLDER)).map_err(cannot())?;
            sync_folder(&former)?;
            if committed.join(DISCARD_FILE).exists() {
                remove(&former).map_err(cannot())?;
            }
            sync_folder(data_dir)?;

            fs::rename(&committed, &arriving).map_err(cannot())?;
            sync_folder(data_dir)?;
        }

        for entry in fs::read_dir(&arriving).map_err(cannot())? {
            let entry = entry.map_err(cannot())?;
            // The lock must stay the file that this process holds.
            if entry.file_name() != LOCK_FILE && entry.file_name() != DISCARD_FILE {
                fs::rename(entry.path(), data_dir.join(entry.file_name())).map_err(cannot())?;
            }
        }
        sync_folder(data_dir)?;
        remove(&arriving).map_err(cannot())
    }
}

/// Whether a node has formatted this folder.
pub fn is_formatted(data_dir: &Path) -> bool {
    data_dir.join(LOG_FILE).exists()
}

/// Returns the generation of a data folder, which tells it from the earlier folders of the same node id.
///
/// # Errors
/// [`StorageError::Corrupt`] or [`StorageError::Io`].
pub fn read_generation(data_dir: &Path) -> Result<u32, StorageError> {
    let path = data_dir.join(GENERATION_FILE);
    match fs::read_to_string(&path) {
        Ok(text) => text
            .trim()
            .parse()
            .map_err(|_| StorageError::Corrupt(format!("{} does not hold a number", path.display()))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(error) => Err(StorageError::io(format!("cannot read {}", path.display()))(error)),
    }
}

/// Durably sets the generation of a folder that no node has used yet.
///
/// # Errors
/// [`StorageError::Io`].
pub fn write_generation(data_dir: &Path, generation: u32) -> Result<(), StorageError> {
    if generation == 0 {
        return Ok(());
    }
    let path = data_dir.join(GENERATION_FILE);
    File::create(&path)
        .and_then(|mut file| writeln!(file, "{generation}").and_then(|()| file.sync_all()))
        .map_err(StorageError::io(format!("cannot write {}", path.display())))?;
    sync_folder(data_dir)
}

fn former_folder(data_dir: &Path, new_generation: u32) -> PathBuf {
    data_dir.join(format!("before-{new_generation}"))
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        fs::copy(entry.path(), &copy)?;
        File::open(copy)?.sync_all()?;
    }
    Ok(())
}

fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a data folder with an old log, for which a new one has been prepared.
    fn prepared() -> (tempfile::TempDir, Replacement) {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(LOG_FILE), "old").unwrap();
        fs::create_dir(folder.path().join(SEAL_FOLDER)).unwrap();
        fs::write(folder.path().join("seal/seals"), "seals").unwrap();

        let replacement = Replacement::begin(folder.path()).unwrap();
        fs::write(replacement.path().join(LOG_FILE), "new").unwrap();
        write_generation(&replacement.path(), 3).unwrap();
        (folder, replacement)
    }

    fn assert_replaced(folder: &Path) {
        let read = |name| fs::read_to_string(folder.join(name)).unwrap();
        assert_eq!([read(LOG_FILE), read("before-3/log.redb")], ["new", "old"]);
        assert_eq!([read("seal/seals"), read("before-3/seal/seals")], ["seals"; 2]);
        assert_eq!(read_generation(folder).unwrap(), 3);
    }

    #[test]
    fn uncommitted_contents_replace_nothing() {
        let (folder, _) = prepared();
        Replacement::complete(folder.path()).unwrap();
        assert_eq!(fs::read(folder.path().join(LOG_FILE)).unwrap(), b"old");
        assert_eq!(read_generation(folder.path()).unwrap(), 0);
    }

    #[test]
    fn exchange_continues_after_a_crash_in_either_half() {
        for has_begun_arriving in [false, true] {
            let (folder, replacement) = prepared();
            let path = folder.path();
            let former = replacement.former_folder().unwrap();
            replacement.commit(true).unwrap();
            fs::create_dir(&former).unwrap();
            fs::rename(path.join(LOG_FILE), former.join(LOG_FILE)).unwrap();
            if has_begun_arriving {
                fs::rename(path.join(SEAL_FOLDER), former.join(SEAL_FOLDER)).unwrap();
                fs::rename(path.join(COMMITTED), path.join(ARRIVING)).unwrap();
                fs::rename(path.join(ARRIVING).join(LOG_FILE), path.join(LOG_FILE)).unwrap();
            }

            for _ in 0..2 {
                Replacement::complete(path).unwrap();
                assert_replaced(path);
            }
        }
    }
}
