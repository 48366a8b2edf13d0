//! A long file that is there under its name only when it is whole.

use std::fs::File;
use std::io;
use std::path::Path;

use kms_backup::Steady;
use tempfile::NamedTempFile;

use crate::failure::Failure;

/// Priority from then on, as nice(2) counts: where a node runs on the same machine, its callers go first.
const NICE: i32 = 15;

/// Whatever ends the writing early leaves no file of that name.
pub(crate) struct AtomicFile<'a> {
    path: &'a Path,
    folder: &'a Path,
    file: NamedTempFile,
}

impl<'a> AtomicFile<'a> {
    /// Begins one that does not exist, under a name with this beginning.
    pub(crate) fn create(path: &'a Path, prefix: &str) -> Result<Self, Failure> {
        if path.exists() {
            return Err(Failure::Usage(format!(
                "{} already exists: remove it or choose another file name",
                path.display()
            )));
        }
        let folder = match path.parent() {
            Some(folder) if !folder.as_os_str().is_empty() => folder,
            _ => Path::new("."),
        };
        let file = tempfile::Builder::new().prefix(prefix).tempfile_in(folder);
        let file = file.map_err(cannot_write(path))?;
        // It works at any priority.
        let _ = rustix::process::nice(NICE);
        Ok(Self { path, folder, file })
    }

    pub(crate) fn writer(&self) -> Steady<'_> {
        Steady::new(self.file.as_file())
    }

    /// Where it is meanwhile.
    pub(crate) fn path(&self) -> &Path {
        self.file.path()
    }

    /// Gives it its name, durably.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        let finish = || {
            self.file.as_file().sync_all()?;
            self.file.persist_noclobber(self.path)?;
            File::open(self.folder)?.sync_all()
        };
        finish().map_err(cannot_write(self.path))
    }
}

pub(crate) fn cannot_write(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::local(format!("cannot write {}", path.display()))(error)
}
