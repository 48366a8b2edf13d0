//! Atomic creation of large files, such as backups and audit exports.

use std::fs::File;
use std::io;
use std::path::Path;

use kms_backup::PeriodicSyncWriter;
use tempfile::NamedTempFile;

use crate::failure::Failure;

/// The nice(2) increment for the rest of the process, so that a node on the same machine keeps priority for
/// its requests.
const NICE: i32 = 15;

/// Writes to a temporary file and moves it into place on completion. An interrupted write leaves no file at
/// the final path.
pub(crate) struct AtomicFile<'a> {
    path: &'a Path,
    folder: &'a Path,
    file: NamedTempFile,
}

impl<'a> AtomicFile<'a> {
    /// Creates the temporary file, whose name starts with `prefix`, and lowers the process's priority. Fails
    /// if `path` already exists.
    pub(crate) fn create(path: &'a Path, prefix: &str) -> Result<Self, Failure> {
        require_absent(path)?;
        let folder = folder_of(path);
        let file = tempfile::Builder::new().prefix(prefix).tempfile_in(folder);
        let file = file.map_err(cannot_write(path))?;
        // Lowering the priority is optional.
        let _ = rustix::process::nice(NICE);
        Ok(Self { path, folder, file })
    }

    pub(crate) fn writer(&self) -> PeriodicSyncWriter<'_> {
        PeriodicSyncWriter::new(self.file.as_file())
    }

    /// Returns the path of the temporary file.
    pub(crate) fn path(&self) -> &Path {
        self.file.path()
    }

    /// Syncs the file and durably renames it to its final path. Never overwrites an existing file.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        let finish = || {
            self.file.as_file().sync_all()?;
            self.file.persist_noclobber(self.path)?;
            File::open(self.folder)?.sync_all()
        };
        finish().map_err(cannot_write(self.path))
    }
}

/// Fails if `path` exists, even as a dangling link.
pub(crate) fn require_absent(path: &Path) -> Result<(), Failure> {
    match path.symlink_metadata() {
        Ok(_) => Err(Failure::Usage(format!(
            "{} already exists: remove it or choose another file name",
            path.display()
        ))),
        Err(_) => Ok(()),
    }
}

/// Returns the folder that contains `path`.
pub(crate) fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    }
}

pub(crate) fn cannot_write(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::local(format!("cannot write {}", path.display()))(error)
}
