//! Access to one region's archive, either directly or through one of its nodes.

use super::object::OBJECT_BYTES_MAX;
use super::{Name, Object, Stream};
use futures_util::future::join_all;
use kms_object_store::{Error, ErrorKind, Location, Store};
use std::collections::VecDeque;

/// The most objects that are requested together.
pub const PATHS_MAX: usize = 32;

/// The most objects that are downloaded at the same time.
const DOWNLOADS_MAX: usize = 8;

/// No more objects of a request are downloaded once they reach this size.
const FETCHED_BYTES: usize = 8 << 20;

/// The most objects that are listed in one hour's folder. A node would have to write 200 MB of records a
/// second to reach it.
const NAMES_MAX: usize = 200_000;

/// The stored bytes of an object, or the reason why it has none.
pub type Fetched = Result<Vec<u8>, Unread>;

/// The reason why a store that responds has not returned an object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unread {
    /// The object may be intact, but must be retrieved first.
    #[error("the object is in cold storage")]
    Cold,
    /// The object is missing or too large.
    #[error("{0}")]
    Damaged(String),
}

/// Lists and reads a region's archive. Paths are relative to it.
pub trait Source {
    /// The failure to reach the archive.
    type Error;

    /// Returns the error of a reader that needs an object in cold storage.
    fn cold_error(message: String) -> Self::Error;

    /// Returns the sorted names of a folder's subfolders.
    fn folders(&self, folder: &str) -> impl Future<Output = Result<Vec<String>, Self::Error>>;

    /// Returns the sorted names of a folder's objects.
    fn objects(&self, folder: &str) -> impl Future<Output = Result<Vec<String>, Self::Error>>;

    /// Returns the objects at up to [`PATHS_MAX`] paths, or the first few of them if they are large.
    fn fetch(&self, paths: &[String]) -> impl Future<Output = Result<Vec<Fetched>, Self::Error>>;
}

/// A region's archive in a bucket or a folder.
#[derive(Clone)]
pub struct StoredArchive {
    store: Store,
    folder: String,
}

impl StoredArchive {
    /// Returns the archive in `folder` of the store, which is empty for the store's top.
    pub const fn new(store: Store, folder: String) -> Self {
        Self { store, folder }
    }

    /// Returns the archive of another region that uses the same location.
    #[must_use]
    pub fn beside(&self, region: &str) -> Self {
        let cluster = self.folder.rsplit_once('/').map_or("", |(cluster, _)| cluster);
        Self::new(self.store.clone(), format!("{cluster}/{region}"))
    }

    /// Returns where the archive is.
    pub fn location(&self) -> Location {
        if self.folder.is_empty() {
            self.store.location().clone()
        } else {
            self.store.location().join(&self.folder)
        }
    }

    fn name_of(&self, path: &str) -> String {
        if self.folder.is_empty() || path.is_empty() {
            format!("{}{path}", self.folder)
        } else {
            format!("{}/{path}", self.folder)
        }
    }

    pub(super) async fn create(&self, path: &str, bytes: Vec<u8>) -> Result<(), Error> {
        self.store.create(&self.name_of(path), bytes.into()).await
    }

    pub(super) async fn get(&self, path: &str) -> Result<Fetched, Error> {
        match self.store.get(&self.name_of(path), OBJECT_BYTES_MAX).await {
            Ok(bytes) => Ok(Ok(bytes.into())),
            Err(error) => match error.kind() {
                ErrorKind::NotFound => Ok(Err(Unread::Damaged("the object is missing".to_owned()))),
                ErrorKind::Cold => Ok(Err(Unread::Cold)),
                ErrorKind::TooLarge => Ok(Err(Unread::Damaged(
                    "the object was altered: it is too large".to_owned(),
                ))),
                _ => Err(error),
            },
        }
    }
}

impl Source for StoredArchive {
    type Error = Error;

    fn cold_error(message: String) -> Error {
        Error::cold(message)
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        self.store.folders(&self.name_of(folder)).await
    }

    async fn objects(&self, folder: &str) -> Result<Vec<String>, Error> {
        let entries = self.store.list(&self.name_of(folder), None, NAMES_MAX).await?;
        Ok(entries.into_iter().map(|entry| entry.name).collect())
    }

    async fn fetch(&self, paths: &[String]) -> Result<Vec<Fetched>, Error> {
        let mut objects = Vec::new();
        let mut bytes = 0;
        for together in paths.chunks(DOWNLOADS_MAX) {
            let downloads: Vec<_> = together.iter().map(|path| self.get(path)).collect();
            for object in join_all(downloads).await {
                let object = object?;
                bytes += object.as_ref().map_or(0, Vec::len);
                objects.push(object);
                if bytes >= FETCHED_BYTES {
                    return Ok(objects);
                }
            }
        }
        Ok(objects)
    }
}

/// Returns the valid names among those in the folder `hour`.
pub(super) fn valid_names(hour: &str, names: &[String]) -> Vec<Name> {
    names.iter().filter_map(|name| Name::parse(hour, name)).collect()
}

/// Reads objects in a given order. Its batches grow, so that a reader that stops early wastes little.
pub(super) struct Reader<'a, S> {
    source: &'a S,
    waiting: VecDeque<(&'a Stream, Name)>,
    fetched: VecDeque<Fetched>,
    batch: usize,
}

impl<'a, S: Source> Reader<'a, S> {
    pub(super) fn new(source: &'a S, objects: impl IntoIterator<Item = (&'a Stream, Name)>) -> Self {
        Self {
            source,
            waiting: objects.into_iter().collect(),
            fetched: VecDeque::new(),
            batch: 1,
        }
    }

    /// Returns the name of the next object without reading it.
    pub(super) fn peek(&self) -> Option<&Name> {
        self.waiting.front().map(|(_, name)| name)
    }

    /// Returns the next object, or what is wrong with it. Fails at an object in cold storage.
    pub(super) async fn read(
        &mut self,
    ) -> Result<Option<(&'a Stream, Name, Result<Object, String>)>, S::Error> {
        if self.fetched.is_empty() && !self.waiting.is_empty() {
            let batch = self.waiting.iter().take(self.batch);
            let paths: Vec<String> = batch.map(|(stream, name)| stream.path(name)).collect();
            self.fetched = self.source.fetch(&paths).await?.into();
            self.batch = PATHS_MAX.min(2 * self.batch);
        }
        let Some((stream, name)) = self.waiting.pop_front() else {
            return Ok(None);
        };

        let path = stream.path(&name);
        let object = match self.fetched.pop_front() {
            Some(Ok(stored)) => Object::decode(&path, &stored),
            Some(Err(Unread::Damaged(problem))) => Err(problem),
            Some(Err(Unread::Cold)) => {
                return Err(S::cold_error(format!(
                    "{path} is in cold storage: retrieve the archive's objects, or pass a later --since"
                )));
            }
            None => Err("the object was not returned".to_owned()),
        };
        Ok(Some((stream, name, object)))
    }
}
