//! The operations that buckets and folders have in common.

use crate::bucket::Bucket;
use crate::folder::Folder;
use crate::location::{check_folder, check_name};
use crate::{Download, Error, ErrorKind, Location, Result, Settings, Upload};
use bytes::Bytes;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, sleep};

/// The first and the longest pause between the attempts of a patient read.
const PAUSES: Range<Duration> = Duration::from_millis(500)..Duration::from_secs(10);

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The last segment of the object's name.
    pub name: String,
    /// The object's size.
    pub bytes: u64,
    /// When the object was written, by the clock of the server or the file system.
    pub modified: SystemTime,
}

/// How a store treats a bucket that is temporarily unable to serve a read.
#[derive(Clone, Copy)]
pub struct Patience {
    /// How long each read is repeated.
    pub limit: Duration,
    /// Receives a line for the operator before each repetition.
    pub report: fn(&str),
}

/// The names that a listing selects: those that begin with `start`, and sort after `after`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Names<'a> {
    pub(crate) start: &'a str,
    pub(crate) after: &'a str,
}

impl Names<'_> {
    pub(crate) fn contain(self, name: &str) -> bool {
        name.starts_with(self.start) && name > self.after
    }
}

/// The behaviour of a write if the object exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Create,
    Replace,
}

#[derive(Clone)]
pub(crate) enum Backend {
    Folder(Folder),
    Bucket(Bucket),
}

/// The objects at one [`Location`].
///
/// A name is relative to the location, and has a slash between folders. Each of its segments consists of
/// letters, digits and `._=+-`, and does not start with a dot. Listings omit objects with other names.
///
/// A call retries for about a second at most, unless it is a read with [`Patience`]. A write that failed with
/// [`ErrorKind::Unreachable`] may still have taken effect.
#[derive(Clone)]
pub struct Store {
    location: Location,
    pub(crate) backend: Backend,
    patience: Option<Patience>,
}

impl Store {
    /// Prepares access to a location. It reads no file and contacts no server.
    ///
    /// # Errors
    /// Fails if the location is a bucket and there are no settings.
    pub fn open(location: &Location, settings: Option<&Settings>) -> Result<Self> {
        let backend = match (location, settings) {
            (Location::Folder(path), _) => Backend::Folder(Folder::new(path)),
            (Location::Bucket { bucket, prefix }, Some(settings)) => {
                Backend::Bucket(Bucket::new(settings, bucket, prefix))
            }
            (Location::Bucket { .. }, None) => {
                let error = Error::invalid("the configuration has no [object_store] section");
                return Err(error.during("use", location));
            }
        };
        Ok(Self {
            location: location.clone(),
            backend,
            patience: None,
        })
    }

    /// Sets the patience of reads and listings in a bucket.
    #[must_use]
    pub fn with_patience(self, patience: Option<Patience>) -> Self {
        Self { patience, ..self }
    }

    async fn patiently<T, F: Future<Output = Result<T>>>(&self, read: impl Fn() -> F) -> Result<T> {
        let began = Instant::now();
        let mut pause = PAUSES.start;
        loop {
            match (Box::pin(read()).await, self.patience) {
                (Err(error), Some(patience))
                    if error.kind() == ErrorKind::Unreachable && began.elapsed() < patience.limit =>
                {
                    let left_s = patience.limit.saturating_sub(began.elapsed()).as_secs();
                    (patience.report)(&format!(
                        "Waiting up to {left_s} s for {}: {error}",
                        self.location
                    ));
                }
                (result, _) => return result,
            }
            sleep(pause).await;
            pause = PAUSES.end.min(2 * pause);
        }
    }

    /// Whether the location is a folder in the same file system as `other`.
    ///
    /// # Errors
    /// Fails if either cannot be examined.
    pub async fn shares_file_system_with(&self, other: &Path) -> Result<bool> {
        match &self.backend {
            Backend::Folder(folder) => folder
                .shares_file_system_with(other)
                .await
                .map_err(self.failed("find", "")),
            Backend::Bucket(_) => Ok(false),
        }
    }

    /// Whether a write has shown that the server ignores `If-None-Match`. [`Self::create`] then looks each name up first,
    /// which stops every other writer but one that takes the name in the same moment.
    pub fn ignores_conditions(&self) -> bool {
        matches!(&self.backend, Backend::Bucket(bucket) if bucket.ignores_conditions())
    }

    /// Returns the store's location.
    pub const fn location(&self) -> &Location {
        &self.location
    }

    /// Whether the location is a folder that does not exist. All other calls fail while that is so.
    ///
    /// # Errors
    /// Fails if the file system does not respond.
    pub async fn is_missing_folder(&self) -> Result<bool> {
        match &self.backend {
            Backend::Folder(folder) => Ok(!folder.exists().await.map_err(self.failed("find", ""))?),
            Backend::Bucket(_) => Ok(false),
        }
    }

    /// Creates the location's folder. A prefix in a bucket needs no creation.
    ///
    /// # Errors
    /// Fails if the folder cannot be created.
    pub async fn create_folder(&self) -> Result<()> {
        match &self.backend {
            Backend::Folder(folder) => folder.create_root().await.map_err(self.failed("create", "")),
            Backend::Bucket(_) => Ok(()),
        }
    }

    /// Writes a new object. It succeeds too if the object exists with the same bytes, so it is safe to
    /// repeat.
    ///
    /// # Errors
    /// Fails with [`ErrorKind::AlreadyExists`] if the object exists with other bytes, or is in cold storage.
    pub async fn create(&self, name: &str, bytes: Bytes) -> Result<()> {
        let written = match self.write(name, bytes.clone(), Mode::Create).await {
            Err(refusal) if refusal.may_be_conflict() => match self.get(name, bytes.len() as u64).await {
                Ok(existing) if existing == bytes => Ok(()),
                Ok(_) => Err(Error::already_exists()),
                Err(error) if matches!(error.kind(), ErrorKind::TooLarge | ErrorKind::Cold) => {
                    Err(Error::already_exists())
                }
                Err(error) if refusal.kind() == ErrorKind::AlreadyExists => return Err(error),
                Err(_) => Err(refusal),
            },
            written => written,
        };
        written.map_err(self.failed("write", name))
    }

    /// Writes an object, and replaces any that has the same name.
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let written = self.write(name, bytes, Mode::Replace).await;
        written.map_err(self.failed("write", name))
    }

    async fn write(&self, name: &str, bytes: Bytes, mode: Mode) -> Result<()> {
        check_name(name)?;
        match &self.backend {
            Backend::Folder(folder) => folder.write(name, bytes, mode).await,
            Backend::Bucket(bucket) => bucket.write(name, bytes, mode).await,
        }
    }

    /// Starts a new object of any size.
    pub fn upload(&self, name: &str) -> Upload {
        Upload::new(self, name)
    }

    /// Checks that a bucket accepts the requests of a large upload, which its policy may treat differently. The check
    /// leaves a small object `name`, and is not repeated while that exists.
    ///
    /// # Errors
    /// Fails if such an upload fails.
    pub async fn check_large_uploads(&self, name: &str) -> Result<()> {
        let Backend::Bucket(bucket) = &self.backend else {
            return Ok(());
        };
        let uploading = async {
            check_name(name)?;
            // The last part of an upload may have any size.
            let upload = bucket.append(name, None, Bytes::from_static(b"\n")).await?;
            bucket.complete(name, upload).await
        };
        match Box::pin(uploading).await {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            uploaded => uploaded.map_err(self.failed("write", name)),
        }
    }

    /// Reads a whole object.
    ///
    /// # Errors
    /// Fails with [`ErrorKind::NotFound`] if there is no such object, and with [`ErrorKind::TooLarge`] if it
    /// has more than `bytes_max`.
    pub async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes> {
        let reading = async {
            check_name(name)?;
            let bytes = match &self.backend {
                Backend::Folder(folder) => folder.read(name, 0..bytes_max.saturating_add(1)).await?,
                Backend::Bucket(bucket) => self.patiently(|| bucket.get(name, bytes_max)).await?,
            };
            if bytes.len() as u64 > bytes_max {
                return Err(Error::too_large(bytes_max));
            }
            Ok(bytes)
        };
        reading.await.map_err(self.failed("read", name))
    }

    /// Reads a part of an object. Returns fewer bytes, or none, if the object ends earlier.
    ///
    /// # Errors
    /// Fails with [`ErrorKind::NotFound`] if there is no such object.
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        let reading = async {
            check_name(name)?;
            match &self.backend {
                _ if range.is_empty() => Ok(Bytes::new()),
                Backend::Folder(folder) => folder.read(name, range).await,
                Backend::Bucket(bucket) => self.patiently(|| bucket.read(name, range.clone())).await,
            }
        };
        reading.await.map_err(self.failed("read", name))
    }

    /// Opens an object of any size for sequential reading.
    ///
    /// # Errors
    /// Fails with [`ErrorKind::NotFound`] if there is no such object.
    pub async fn reader(&self, name: &str) -> Result<Download> {
        Download::start(self, name).await
    }

    /// Lists the first `limit` objects directly in `folder` whose names sort after `after`, in order. An
    /// empty `folder` is the location itself, and a subfolder that does not exist has no objects.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub async fn list(&self, folder: &str, after: Option<&str>, limit: usize) -> Result<Vec<Entry>> {
        let after = after.unwrap_or_default();
        self.list_names(folder, Names { start: "", after }, limit).await
    }

    /// Like [`Self::list`], for the names that begin with `start`. Other objects in the folder cost no request.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub async fn list_starting_with(&self, folder: &str, start: &str, limit: usize) -> Result<Vec<Entry>> {
        self.list_names(folder, Names { start, after: "" }, limit).await
    }

    async fn list_names(&self, folder: &str, names: Names<'_>, limit: usize) -> Result<Vec<Entry>> {
        let listing = async {
            check_folder(folder)?;
            match &self.backend {
                Backend::Folder(root) => root.list(folder, names, limit).await,
                Backend::Bucket(bucket) => self.patiently(|| bucket.list(folder, names, limit)).await,
            }
        };
        listing.await.map_err(self.failed("list", folder))
    }

    /// Lists the names of the subfolders directly in `folder`, in order.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let listing = async {
            check_folder(folder)?;
            match &self.backend {
                Backend::Folder(root) => root.folders(folder).await,
                Backend::Bucket(bucket) => self.patiently(|| bucket.folders(folder)).await,
            }
        };
        listing.await.map_err(self.failed("list", folder))
    }

    /// Deletes an object, if it exists. A bucket with versioning keeps it as an older version.
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    pub async fn delete(&self, name: &str) -> Result<()> {
        let deleting = async {
            check_name(name)?;
            match &self.backend {
                Backend::Folder(folder) => folder.delete(name).await,
                Backend::Bucket(bucket) => bucket.delete(name).await,
            }
        };
        match deleting.await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            deleted => deleted.map_err(self.failed("delete", name)),
        }
    }

    /// Returns a closure for `map_err` that names the operation and the object.
    pub(crate) fn failed(&self, verb: &'static str, name: &str) -> impl FnOnce(Error) -> Error + use<> {
        let subject = self.location.join(name);
        move |error| error.during(verb, subject)
    }
}
