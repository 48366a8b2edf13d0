//! Objects in an S3-compatible bucket. The `object_store` crate builds and signs the requests.

mod client;
pub(crate) mod conditions;
mod multipart;
mod transport;

pub(crate) use client::check_files;
pub(crate) use multipart::Multipart;

use crate::error::causes;
use crate::location::{is_segment, join_key};
use crate::store::{Mode, Names};
use crate::{Entry, Error, ErrorKind, Result, Settings};
use bytes::Bytes;
use client::Clients;
use conditions::Conditions;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ListResult, ObjectStore, ObjectStoreExt};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use transport::BodyBytesMax;

/// The most keys in one page of a listing, which is also the limit of Amazon S3.
const PAGE_KEYS_MAX: usize = 1_000;

/// The most pages of one listing, so that a faulty server cannot make it endless.
const PAGES_MAX: usize = 10_000;

const RANGE_NOT_SATISFIABLE: u16 = 416;
const NOT_IMPLEMENTED: u16 = 501;

/// The keys of a bucket that start with one prefix.
#[derive(Clone)]
pub(crate) struct Bucket {
    prefix: String,
    clients: Arc<Clients>,
    pub(crate) conditions: Arc<Conditions>,
}

impl Bucket {
    pub(crate) fn new(settings: &Settings, bucket: &str, prefix: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            clients: Arc::new(Clients::new(settings, bucket)),
            conditions: Arc::default(),
        }
    }

    fn path(&self, name: &str) -> Result<Path> {
        Path::parse(join_key(&self.prefix, name)).map_err(Error::invalid)
    }

    pub(crate) async fn write(&self, name: &str, bytes: Bytes, mode: Mode) -> Result<()> {
        match mode {
            Mode::Create => self.create(name, bytes).await,
            Mode::Replace => self.put(name, bytes).await,
        }
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let client = self.clients.current().await?;
        let path = self.path(name)?;
        client.put(&path, bytes.into()).await.map(drop).map_err(cause)
    }

    pub(crate) async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes> {
        self.fetch(name, None, bytes_max).await
    }

    pub(crate) async fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        let length = range.end - range.start;
        match self.fetch(name, Some(range), length).await {
            Err(error) if error.status() == Some(RANGE_NOT_SATISFIABLE) => Ok(Bytes::new()),
            result => result,
        }
    }

    async fn fetch(&self, name: &str, range: Option<Range<u64>>, bytes_max: u64) -> Result<Bytes> {
        let client = self.clients.current().await?;
        let path = self.path(name)?;
        let mut options = GetOptions {
            range: range.map(Into::into),
            ..GetOptions::default()
        };
        options.extensions.insert(BodyBytesMax(bytes_max));
        let response = client.get_opts(&path, options).await.map_err(cause)?;
        response.bytes().await.map_err(cause)
    }

    pub(crate) async fn list(&self, folder: &str, names: Names<'_>, limit: usize) -> Result<Vec<Entry>> {
        // An object that the server repeats must not count towards the limit again.
        let mut entries = BTreeMap::new();
        let collect = |start: &str, page: ListResult| {
            entries.extend(page.objects.iter().filter_map(|object| {
                let entry = Entry {
                    name: child(start, &object.location).filter(|name| names.contain(name))?,
                    bytes: object.size,
                    modified: object.last_modified.into(),
                };
                Some((entry.name.clone(), entry))
            }));
            if entries.len() < limit {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        self.read_pages(folder, names, limit, collect).await?;
        Ok(entries.into_values().take(limit).collect())
    }

    pub(crate) async fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let mut names = Vec::new();
        let collect = |start: &str, page: ListResult| {
            names.extend(page.common_prefixes.iter().filter_map(|path| child(start, path)));
            ControlFlow::Continue(())
        };
        self.read_pages(folder, Names::default(), PAGE_KEYS_MAX, collect)
            .await?;
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Passes each page of a folder's listing to `collect`, together with the common start of its keys.
    async fn read_pages(
        &self,
        folder: &str,
        names: Names<'_>,
        keys_wanted: usize,
        mut collect: impl FnMut(&str, ListResult) -> ControlFlow<()>,
    ) -> Result<()> {
        let client = self.clients.current().await?;
        let mut start = join_key(&self.prefix, folder);
        if !start.is_empty() {
            start.push('/');
        }

        let prefix = format!("{start}{}", names.start);
        let after = names.after;

        let mut page_token = None;
        for _ in 0..PAGES_MAX {
            let options = PaginatedListOptions {
                offset: (!after.is_empty() && page_token.is_none()).then(|| format!("{start}{after}")),
                delimiter: Some("/".into()),
                max_keys: Some(keys_wanted.clamp(1, PAGE_KEYS_MAX)),
                page_token: page_token.clone(),
                ..PaginatedListOptions::default()
            };
            let prefix = Some(prefix.as_str()).filter(|prefix| !prefix.is_empty());
            let page = client.list_paginated(prefix, options).await.map_err(cause)?;

            if page_token.is_some() && page.page_token == page_token {
                return Err(Error::incomplete_listing("repeated a continuation token"));
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            let flow = collect(&start, page.result);
            if flow.is_break() || page_token.is_none() {
                return Ok(());
            }
        }

        let message = format!("the listing has more than {PAGES_MAX} pages");
        Err(Error::new(ErrorKind::TooLarge, message))
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        let client = self.clients.current().await?;
        let path = self.path(name)?;
        client.delete(&path).await.map_err(cause)
    }
}

/// Returns the name of `path` within the folder whose keys begin with `start`, if it is a valid one.
fn child(start: &str, path: &Path) -> Option<String> {
    let key: &str = path.as_ref();
    let name = key.strip_prefix(start).filter(|name| is_segment(name));
    name.map(str::to_owned)
}

/// Extracts the transport's error from the library's. Any other error means that a response was malformed.
fn cause(error: object_store::Error) -> Error {
    let own = causes(&error).find_map(|cause| cause.downcast_ref::<Error>());
    own.cloned().unwrap_or_else(|| {
        let innermost = causes(&error).last().map(ToString::to_string);
        Error::malformed(&innermost.unwrap_or_default())
    })
}
