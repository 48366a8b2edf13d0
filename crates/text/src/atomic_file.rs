//! Writes files atomically and durably. A file has its mode from its first byte, and gets its name only when
//! it is complete on disk.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tempfile::{Builder, NamedTempFile};

/// The mode of a file that may hold a secret.
pub const PRIVATE: u32 = 0o600;

/// Linux follows this many symbolic links in one path.
const LINKS_MAX: usize = 40;

/// The mode bits of a folder such as `/tmp`, which is sticky and writable by everyone.
const SHARED_FOLDER: u32 = 0o1002;

/// An unfinished file beside its final path. It is deleted when dropped.
#[derive(Debug)]
pub struct AtomicFile {
    file: NamedTempFile,
    path: PathBuf,
}

impl AtomicFile {
    /// Starts a file under a random name. If `path` is a symbolic link, the final path is its target.
    ///
    /// # Errors
    /// If the path cannot be [resolved](resolve), or its folder is not writable.
    pub fn new(path: &Path, mode: u32) -> io::Result<Self> {
        let path = resolve(path)?;
        let file = Builder::new()
            .permissions(Permissions::from_mode(mode))
            .tempfile_in(folder_of(&path))?;
        Ok(Self { file, path })
    }

    /// Starts a private file named `PATH.EXTENSION`, which a later run can find. No link is followed.
    ///
    /// # Errors
    /// If that file exists or cannot be created.
    pub fn with_extension(path: &Path, extension: &str) -> io::Result<Self> {
        let name = path.with_added_extension(extension);
        let file = Builder::new()
            .prefix(name.file_name().unwrap_or_default())
            .rand_bytes(0)
            .tempfile_in(folder_of(path))?;
        Ok(Self {
            file,
            path: path.to_owned(),
        })
    }

    /// Returns the open file.
    pub fn file(&self) -> &File {
        self.file.as_file()
    }

    /// Returns the path that the file has until it is finished.
    pub fn temporary_path(&self) -> &Path {
        self.file.path()
    }

    /// Sets whether the file stays under its temporary path if it is never finished.
    pub fn keep_unfinished(&mut self, keep: bool) {
        self.file.disable_cleanup(keep);
    }

    /// Finishes the file, and replaces any file at its final path.
    ///
    /// # Errors
    /// If syncing or renaming fails.
    pub fn replace(self) -> io::Result<()> {
        self.file().sync_all()?;
        self.file.persist(&self.path)?;
        sync_folder_of(&self.path)
    }

    /// Finishes the file, unless its final path exists.
    ///
    /// # Errors
    /// If the path exists, or if syncing or renaming fails.
    pub fn create(self) -> io::Result<()> {
        self.file().sync_all()?;
        let is_absent = || {
            self.path
                .symlink_metadata()
                .is_err_and(|error| error.kind() == ErrorKind::NotFound)
        };
        match self.file.persist_noclobber(&self.path) {
            // Some file systems of removable media have neither exclusive renames nor hard links.
            Err(failed) if is_absent() => failed.file.persist(&self.path),
            result => result,
        }?;
        sync_folder_of(&self.path)
    }
}

/// Creates or replaces the file at `path`, or at its target if it is a symbolic link.
///
/// # Errors
/// If the file cannot be written.
pub fn write(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let file = AtomicFile::new(path, mode)?;
    file.file().write_all(bytes)?;
    file.replace()
}

/// Returns the absolute path that a shell's redirection to `path` would write, which need not exist. A link in
/// `/proc` stands for an open file rather than a name, so it is not followed.
///
/// # Errors
/// If a folder is missing, the links form a loop, or another user has placed a link in a shared folder.
pub fn resolve(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        // `file_name` ignores a final `/` or `/.`.
        let name = path.file_name().filter(|name| {
            path.as_os_str()
                .as_encoded_bytes()
                .ends_with(name.as_encoded_bytes())
        });
        let folder = folder_of(&path).canonicalize()?;
        path = folder.join(name.ok_or(ErrorKind::IsADirectory)?);
        let link = match path.symlink_metadata() {
            Ok(found) if found.is_symlink() && !folder.starts_with("/proc") => found,
            _ => return Ok(path),
        };
        // This is the rule of `fs.protected_symlinks`, which the kernel applies only to links that it follows.
        let parent = folder.metadata()?;
        let trusted = [parent.uid(), rustix::process::geteuid().as_raw()];
        if parent.mode() & SHARED_FOLDER == SHARED_FOLDER && !trusted.contains(&link.uid()) {
            return Err(io::Error::new(
                ErrorKind::PermissionDenied,
                "it is another user's symbolic link in a shared folder",
            ));
        }
        path = folder.join(fs::read_link(&path)?);
    }
    Err(rustix::io::Errno::LOOP.into())
}

/// Returns the folder that contains `path`.
pub fn folder_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

/// Makes the creation, renaming or removal of `path` durable.
///
/// # Errors
/// If the folder is missing or its disk fails.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    match File::open(folder_of(path)).and_then(|folder| folder.sync_all()) {
        // A folder may be writable but not readable, and some file systems cannot sync a single folder.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::PermissionDenied | ErrorKind::InvalidInput
            ) =>
        {
            rustix::fs::sync();
            Ok(())
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn links_are_followed_to_new_and_existing_files() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name| folder.path().join(name);
        fs::create_dir(at("ram")).unwrap();
        symlink("ram/second", at("first")).unwrap();
        symlink("secret", at("ram/second")).unwrap();
        for contents in [b"old", b"new"] {
            write(&at("first"), contents, PRIVATE).unwrap();
            assert_eq!(fs::read(at("ram/secret")).unwrap(), contents);
            assert!(at("first").is_symlink() && at("ram/second").is_symlink());
        }
        symlink("loop", at("loop")).unwrap();
        for name in ["loop", "missing/file", "missing/", "ram/secret/.", "ram"] {
            assert!(write(&at(name), b"", PRIVATE).is_err(), "{name}");
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
    }

    #[test]
    fn unfinished_file_is_private_and_creation_replaces_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let files = [
            AtomicFile::new(&path, PRIVATE),
            AtomicFile::with_extension(&path, "partial"),
        ];
        assert!(!path.exists());
        fs::write(&path, "other").unwrap();
        for file in files.map(Result::unwrap) {
            assert_eq!(file.file().metadata().unwrap().mode() & 0o777, PRIVATE);
            assert_eq!(file.create().unwrap_err().kind(), ErrorKind::AlreadyExists);
        }
        assert_eq!(fs::read(&path).unwrap(), b"other");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
