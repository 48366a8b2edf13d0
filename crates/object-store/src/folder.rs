//! Objects as files in a folder. A file is written under a hidden name, synced, and then renamed.

use crate::blocking::{self, Threads};
use crate::location::is_segment;
use crate::store::{Mode, Names};
use crate::{Entry, Error, ErrorKind, Result, Settings};
use bytes::Bytes;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::NamedTempFile;

/// The start of the name of a file that is being written.
const UNFINISHED: &str = ".unfinished-";

/// The age at which an unfinished file is known to be left over from a crash.
const ABANDONED_AFTER: Duration = Duration::from_secs(3_600);

/// A folder that must exist. Its subfolders are created as needed.
#[derive(Clone)]
pub(crate) struct Folder {
    root: PathBuf,
    threads: Threads,
}

/// A file that does not have its final name yet. Dropping it deletes the file without blocking.
pub(crate) struct Unfinished(Option<NamedTempFile>);

impl Unfinished {
    fn take(mut self) -> Result<NamedTempFile> {
        let file = self.0.take();
        file.ok_or_else(|| Error::new(ErrorKind::Other, "the upload has already ended"))
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(file) = self.0.take() {
            // If no thread can be started, the file is deleted on this one.
            let _ = blocking::spawn(move || drop(file));
        }
    }
}

impl Folder {
    pub(crate) fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            threads: Threads::new(Duration::from_secs(Settings::timeout_s())),
        }
    }

    /// Runs `work` on the path of `name`. A missing root is usually an absent mount, so it must not look like
    /// a missing object or an empty listing.
    async fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Path) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let root = self.root.clone();
        let path = self.root.join(name);
        let checked = move || {
            if root.try_exists()? {
                work(&path)
            } else {
                Err(Error::new(
                    ErrorKind::Unreachable,
                    format!("the folder {} does not exist; mount or create it", root.display()),
                ))
            }
        };
        self.threads.run(checked).await
    }

    pub(crate) async fn exists(&self) -> Result<bool> {
        let root = self.root.clone();
        self.threads.run(move || Ok(root.try_exists()?)).await
    }

    pub(crate) async fn shares_file_system_with(&self, other: &Path) -> Result<bool> {
        let other = other.to_owned();
        self.run("", move |root| {
            Ok(root.metadata()?.dev() == other.metadata()?.dev())
        })
        .await
    }

    pub(crate) async fn create_root(&self) -> Result<()> {
        let root = self.root.clone();
        self.threads.run(move || Ok(create_folders(&root)?)).await
    }

    pub(crate) async fn write(&self, name: &str, bytes: Bytes, mode: Mode) -> Result<()> {
        let write = move |path: &Path| {
            let mut file = create_unfinished(path)?;
            file.write_all(&bytes)?;
            publish(file, path, mode)
        };
        self.run(name, write).await
    }

    /// Appends `bytes` durably to the unfinished file of `name`, which the first call creates.
    pub(crate) async fn append(
        &self,
        name: &str,
        file: Option<Unfinished>,
        bytes: Bytes,
    ) -> Result<Unfinished> {
        let append = move |path: &Path| {
            let mut file = match file {
                Some(file) => file.take()?,
                None => {
                    delete_abandoned(parent(path));
                    create_unfinished(path)?
                }
            };
            file.write_all(&bytes)?;
            file.as_file().sync_data()?;
            Ok(Unfinished(Some(file)))
        };
        self.run(name, append).await
    }

    pub(crate) async fn complete(&self, name: &str, file: Unfinished) -> Result<()> {
        self.run(name, move |path| publish(file.take()?, path, Mode::Create))
            .await
    }

    pub(crate) async fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        let read = move |path: &Path| {
            let mut file = File::open(path)?;
            let mut bytes = Vec::new();
            file.seek(SeekFrom::Start(range.start))?;
            file.take(range.end - range.start).read_to_end(&mut bytes)?;
            Ok(Bytes::from(bytes))
        };
        self.run(name, read).await
    }

    pub(crate) async fn list(&self, folder: &str, names: Names<'_>, limit: usize) -> Result<Vec<Entry>> {
        let (start, after) = (names.start.to_owned(), names.after.to_owned());
        let list = move |folder: &Path| {
            let names = Names {
                start: &start,
                after: &after,
            };
            let mut entries = Vec::new();
            for name in names_in(folder)?.into_iter().filter(|name| names.contain(name)) {
                if entries.len() == limit {
                    break;
                }
                if let Some(metadata) = metadata(&folder.join(&name))?.filter(Metadata::is_file) {
                    entries.push(Entry {
                        name,
                        bytes: metadata.len(),
                        modified: metadata.modified()?,
                    });
                }
            }
            Ok(entries)
        };
        self.run(folder, list).await
    }

    pub(crate) async fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let list = |folder: &Path| {
            let mut names = Vec::new();
            for name in names_in(folder)? {
                if metadata(&folder.join(&name))?.is_some_and(|metadata| metadata.is_dir()) {
                    names.push(name);
                }
            }
            Ok(names)
        };
        self.run(folder, list).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        self.run(name, |path| Ok(fs::remove_file(path)?)).await
    }
}

fn parent(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

/// Returns the valid names in a folder, sorted. A missing folder has none.
fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let name = entry?.file_name().into_string().ok();
        names.extend(name.filter(|name| is_segment(name)));
    }
    names.sort_unstable();
    Ok(names)
}

/// Returns the metadata of a listed path, or `None` if another node has deleted it meanwhile.
fn metadata(path: &Path) -> io::Result<Option<Metadata>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Creates a folder and its missing parents durably.
fn create_folders(folder: &Path) -> io::Result<()> {
    if folder.try_exists()? {
        return Ok(());
    }
    create_folders(parent(folder))?;
    match fs::create_dir(folder) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => sync_folder(parent(folder)),
    }
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    match File::open(folder)?.sync_all() {
        // Some network file systems cannot sync a folder. Their servers apply each rename at once.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        result => result,
    }
}

/// Creates a file with mode 0600 beside `path`.
fn create_unfinished(path: &Path) -> io::Result<NamedTempFile> {
    create_folders(parent(path))?;
    tempfile::Builder::new()
        .prefix(UNFINISHED)
        .tempfile_in(parent(path))
}

/// Deletes the unfinished files that crashed writers left. A failure only leaves them for the next attempt.
fn delete_abandoned(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        if entry.file_name().to_string_lossy().starts_with(UNFINISHED) && age() > Some(ABANDONED_AFTER) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Syncs the file and gives it its final name.
fn publish(file: NamedTempFile, path: &Path, mode: Mode) -> Result<()> {
    file.as_file().sync_all()?;
    let renamed = match mode {
        Mode::Replace => file.persist(path),
        Mode::Create => match file.persist_noclobber(path) {
            // Some file systems support neither an exclusive rename nor a hard link.
            Err(failed) if !path.try_exists()? => failed.file.persist(path),
            renamed => renamed,
        },
    };
    // An existing file may be from an attempt that failed before this step.
    sync_folder(parent(path))?;
    match renamed {
        Ok(_) => Ok(()),
        Err(_) if mode == Mode::Create && path.exists() => Err(Error::already_exists()),
        Err(failed) => Err(failed.error.into()),
    }
}
