//! Checks and opens the files that options such as `--out` name.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use kms_text::atomic_file::{AtomicFile, PRIVATE, resolve};

use crate::failure::Failure;

/// The path of standard output.
pub(crate) const STDOUT: &str = "/dev/stdout";

/// The nice(2) increment for the rest of the process, so that a node on the same machine keeps priority for
/// its requests.
const NICE: i32 = 15;

/// Starts a backup or an export, and lowers the process's priority. Fails if `path` already exists.
pub(crate) fn start_large(path: &Path) -> Result<AtomicFile, Failure> {
    require_absent(path)?;
    let file = AtomicFile::new(path, PRIVATE).map_err(cannot_write(path))?;
    // Lowering the priority is optional.
    let _ = rustix::process::nice(NICE);
    Ok(file)
}

/// Whether `path` is a pipe, a device or a file that the shell has opened, none of which can be replaced.
pub(crate) fn is_stream(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| !found.is_file())
        || resolve(path).is_ok_and(|path| path.starts_with("/proc"))
}

/// Opens a path for which [`is_stream`] holds.
pub(crate) fn open_stream(path: &Path) -> io::Result<File> {
    // Reopening standard output would give it a second offset, and later output would overwrite the data.
    if is_same_file(path, Path::new(STDOUT)) {
        return standard_output();
    }
    File::options().write(true).append(path.is_file()).open(path)
}

pub(crate) fn standard_output() -> io::Result<File> {
    io::stdout().as_fd().try_clone_to_owned().map(File::from)
}

/// Syncs a stream if it leads to a regular file.
pub(crate) fn sync_stream(stream: &File) -> io::Result<()> {
    if stream.metadata()?.is_file() {
        stream.sync_all()
    } else {
        Ok(())
    }
}

/// Whether two paths name one file, which need not exist yet.
pub(crate) fn is_same_file(one: &Path, other: &Path) -> bool {
    match (fs::metadata(one), fs::metadata(other)) {
        (Ok(one), Ok(other)) => (one.dev(), one.ino()) == (other.dev(), other.ino()),
        _ => matches!((resolve(one), resolve(other)), (Ok(one), Ok(other)) if one == other),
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

pub(crate) fn cannot_write(path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::local(format!("cannot write {}", path.display()))(error)
}
