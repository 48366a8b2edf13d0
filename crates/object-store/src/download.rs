//! Reads an object of any size, holding only one part of it in memory.

use crate::{Error, Location, Patience, Result, Settings, Store};
use bytes::Bytes;
use std::io::{self, Read};
use tokio::runtime::Handle;

/// The size of each ranged read.
pub(crate) const PART_BYTES: u64 = 4 << 20;

/// An object that is read from its start to its end.
///
/// Reading blocks. Do it in `spawn_blocking`, or anywhere on a multi-threaded runtime. The parts are separate
/// requests, so only the contents' own checksums can show that the object was replaced meanwhile.
pub struct Download {
    store: Store,
    name: String,
    runtime: Handle,
    /// The unread rest of the newest part.
    part: Bytes,
    /// The offset of the next part, or `None` after the last one.
    next: Option<u64>,
}

impl Download {
    /// Opens the object at `location`, such as `s3://BUCKET/PREFIX/NAME`.
    ///
    /// # Errors
    /// Fails if the location names no object, or the object cannot be read.
    pub async fn open(
        location: &Location,
        settings: Option<&Settings>,
        patience: Option<Patience>,
    ) -> Result<Self> {
        let split = location.split_name();
        let (folder, name) =
            split.ok_or_else(|| Error::invalid("it names no object").during("read", location))?;
        Self::start(&Store::open(&folder, settings)?.with_patience(patience), &name).await
    }

    pub(crate) async fn start(store: &Store, name: &str) -> Result<Self> {
        let mut download = Self {
            store: store.clone(),
            name: name.to_owned(),
            runtime: Handle::current(),
            part: Bytes::new(),
            next: None,
        };
        download.fetch(0).await?;
        Ok(download)
    }

    async fn fetch(&mut self, offset: u64) -> Result<()> {
        let end = offset + PART_BYTES;
        self.part = self.store.get_range(&self.name, offset..end).await?;
        self.next = (self.part.len() as u64 == PART_BYTES).then_some(end);
        Ok(())
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty()
            && let Some(offset) = self.next
        {
            let runtime = self.runtime.clone();
            tokio::task::block_in_place(|| runtime.block_on(self.fetch(offset))).map_err(io::Error::other)?;
        }
        let bytes = self.part.split_to(buffer.len().min(self.part.len()));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}
