//! Writes and erases the files of seals, and leaves no copy of their former contents.

use kms_text::atomic_file::{AtomicFile, folder_of, sync_folder_of};
use rustix::process::geteuid;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

const UNFINISHED: &str = "unfinished";

/// Creates a folder and its missing parents durably, with mode 0700.
pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    create_folder(folder_of(path))?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    give_to_owner_of(folder_of(path), path);
    sync_folder_of(path)
}

/// Creates a file with mode 0600, unless it exists. The file appears only when it is complete.
pub(crate) fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_temporary(path, bytes)?.create()
}

/// Creates or replaces a file, and overwrites its former contents.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let former = File::options().write(true).open(path);
    let temporary = write_temporary(path, bytes)?;
    give_to_owner_of(
        if path.exists() { path } else { folder_of(path) },
        temporary.temporary_path(),
    );
    temporary.replace()?;
    former.into_iter().for_each(overwrite);
    Ok(())
}

/// Deletes a file and any copy that an interrupted [`replace`] left, and overwrites their contents.
pub(crate) fn erase(path: &Path) -> io::Result<()> {
    let temporary = path.with_added_extension(UNFINISHED);
    if temporary.exists() {
        erase(&temporary)?;
    }
    let former = File::options().write(true).open(path);
    fs::remove_file(path)?;
    sync_folder_of(path)?;
    former.into_iter().for_each(overwrite);
    Ok(())
}

/// Overwrites a file that no longer has a name. Not every file system and disk writes in place, so this is
/// only a precaution, and a failure is not an error.
fn overwrite(mut file: File) {
    if let Some(metadata) = file.metadata().ok().filter(|metadata| metadata.nlink() == 0) {
        let written = io::copy(&mut io::repeat(0).take(metadata.len()), &mut file);
        drop(written.and_then(|_| file.sync_data()));
    }
}

/// Writes `bytes` beside `path`. Every writer uses the same name, so that a crash leaves no lasting copy.
fn write_temporary(path: &Path, bytes: &[u8]) -> io::Result<AtomicFile> {
    drop(fs::remove_file(path.with_added_extension(UNFINISHED)));
    let temporary = AtomicFile::with_extension(path, UNFINISHED)?;
    temporary.file().write_all(bytes)?;
    Ok(temporary)
}

/// Lets the node's user access what `sudo kmsd` writes in that user's folders.
fn give_to_owner_of(model: &Path, path: &Path) {
    if geteuid().is_root()
        && let Ok(model) = fs::metadata(model)
    {
        // Some file systems have no owners.
        drop(std::os::unix::fs::lchown(
            path,
            Some(model.uid()),
            Some(model.gid()),
        ));
    }
}

/// Locks the folder of `path` against other writers, until the result is dropped. Some network file systems
/// cannot lock a folder.
pub(crate) fn lock_folder_of(path: &Path) -> Option<File> {
    File::open(folder_of(path))
        .ok()
        .filter(|folder| folder.lock().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_text::secret_file::read_secret;

    #[test]
    fn replacing_overwrites_old_contents_but_no_other_link() {
        let folder = tempfile::tempdir().unwrap();
        let (path, link) = (folder.path().join("file"), folder.path().join("link"));
        create(&path, b"first").unwrap();
        assert_eq!(
            create(&path, b"other").unwrap_err().kind(),
            io::ErrorKind::AlreadyExists
        );
        let first = File::open(&path).unwrap();
        replace(&path, b"second").unwrap();
        assert_eq!(*read_secret(first).unwrap(), [0; 5]);
        fs::hard_link(&path, &link).unwrap();
        erase(&path).unwrap();
        assert_eq!(fs::read(&link).unwrap(), b"second");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
