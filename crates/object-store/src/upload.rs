//! Writes an object of any size, holding only one part of it in memory.

use crate::bucket::Multipart;
use crate::folder::Unfinished;
use crate::location::check_name;
use crate::store::Backend;
use crate::{Error, ErrorKind, Result, Store};
use bytes::Bytes;

/// The size of a part in a bucket. It is the least that S3 allows, and 10,000 parts hold 52 GB.
pub(crate) const BUCKET_PART_BYTES: usize = 5 << 20;

/// The most bytes written to a file between two syncs. One large sync would delay other users of the disk.
pub(crate) const FILE_PART_BYTES: usize = 256 << 10;

/// A new object that is being written. It appears when [`Upload::finish`] succeeds, and dropping the upload
/// before that discards it.
pub struct Upload {
    store: Store,
    name: String,
    buffer: Vec<u8>,
    bytes: u64,
    file: Option<Unfinished>,
    multipart: Option<Multipart>,
    /// Whether a part failed or was cancelled, so that the object would be incomplete.
    is_broken: bool,
}

impl Upload {
    pub(crate) fn new(store: &Store, name: &str) -> Self {
        Self {
            store: store.clone(),
            name: name.to_owned(),
            buffer: Vec::new(),
            bytes: 0,
            file: None,
            multipart: None,
            is_broken: false,
        }
    }

    /// Appends bytes to the object.
    ///
    /// # Errors
    /// Fails if the store cannot be written. The upload cannot continue after that.
    pub async fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        let part_bytes = match self.store.backend {
            Backend::Folder(_) => FILE_PART_BYTES,
            Backend::Bucket(_) => BUCKET_PART_BYTES,
        };
        self.bytes += bytes.len() as u64;
        while !bytes.is_empty() {
            // A full part waits for more bytes, so that the last part is never empty.
            if self.buffer.len() == part_bytes {
                self.send_part().await?;
            }
            let (first, rest) = bytes.split_at(bytes.len().min(part_bytes - self.buffer.len()));
            self.buffer.extend_from_slice(first);
            bytes = rest;
        }
        Ok(())
    }

    /// Makes the object durable, and visible under its name. Returns its size.
    ///
    /// # Errors
    /// Fails with [`ErrorKind::AlreadyExists`] if another object has the name.
    pub async fn finish(mut self) -> Result<u64> {
        if self.file.is_none() && self.multipart.is_none() && !self.is_broken {
            return self
                .store
                .create(&self.name, self.buffer.into())
                .await
                .map(|()| self.bytes);
        }
        self.send_part().await?;
        let completed = match (&self.store.backend, self.file, self.multipart) {
            (Backend::Folder(folder), Some(file), _) => folder.complete(&self.name, file).await,
            (Backend::Bucket(bucket), _, Some(multipart)) => bucket.complete(&self.name, multipart).await,
            _ => Err(broken()),
        };
        completed
            .map(|()| self.bytes)
            .map_err(self.store.failed("write", &self.name))
    }

    async fn send_part(&mut self) -> Result<()> {
        let failed = self.store.failed("write", &self.name);
        self.append_buffer().await.map_err(failed)
    }

    async fn append_buffer(&mut self) -> Result<()> {
        if std::mem::replace(&mut self.is_broken, true) {
            return Err(broken());
        }
        check_name(&self.name)?;
        let part = Bytes::from(std::mem::take(&mut self.buffer));
        match &self.store.backend {
            Backend::Folder(folder) => {
                self.file = Some(folder.append(&self.name, self.file.take(), part).await?);
            }
            Backend::Bucket(bucket) => {
                self.multipart = Some(bucket.append(&self.name, self.multipart.take(), part).await?);
            }
        }
        self.is_broken = false;
        Ok(())
    }
}

fn broken() -> Error {
    Error::new(ErrorKind::Other, "an earlier part of the upload failed")
}
