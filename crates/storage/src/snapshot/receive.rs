//! Receives a snapshot from a peer. Each chunk is verified and encrypted with this node's storage key. The
//! snapshot is published only if its rows match the state hash in its trailer.

use prost::Message;

use super::build::{Builder, Progress};
use super::frame::{Header, TemporaryFile, Trailer};
use super::read::split_rows;
use super::{SNAPSHOT_FORMAT_VERSION, SnapshotChunk, SnapshotInfo, SnapshotStore};
use crate::error::StorageError;
use crate::log::LogMark;

/// An incoming snapshot transfer. An interrupted transfer can resume at [`SnapshotReceiver::next_chunk`].
/// Dropping the receiver deletes the partial file.
pub struct SnapshotReceiver {
    store: SnapshotStore,
    next: u64,
    total: Option<u64>,
    progress: Option<Progress>,
    /// The complete file, synced under its temporary name.
    complete: Option<(TemporaryFile, SnapshotInfo)>,
}

impl SnapshotReceiver {
    pub(super) fn new(store: SnapshotStore) -> Self {
        Self {
            store,
            next: 0,
            total: None,
            progress: None,
            complete: None,
        }
    }

    /// Returns the number of the next expected chunk.
    pub fn next_chunk(&self) -> u64 {
        self.next
    }

    /// Returns whether all chunks have arrived.
    pub fn is_complete(&self) -> bool {
        self.complete.is_some()
    }

    /// Stores one chunk and returns the number of the next expected chunk. Duplicate and out-of-order chunks
    /// are ignored.
    ///
    /// The last chunk also syncs the file. A full disk therefore fails here, where the transfer can be
    /// retried, and not during installation, which Raft does not allow to fail.
    ///
    /// # Errors
    /// [`StorageError::Tampered`] for a wrong checksum, in which case the chunk can be sent again. After
    /// [`StorageError::Corrupt`], [`StorageError::IdentityMismatch`], [`StorageError::NewerFormat`],
    /// [`StorageError::TooLarge`] or [`StorageError::Io`], the receiver must be dropped.
    pub fn accept(&mut self, chunk: &SnapshotChunk) -> Result<u64, StorageError> {
        if chunk.number != self.next || self.is_complete() {
            return Ok(self.next);
        }

        if SnapshotChunk::checksum_of(&chunk.bytes) != chunk.checksum {
            return Err(StorageError::Tampered(format!(
                "chunk {} of a received snapshot",
                chunk.number
            )));
        }

        let is_total_valid = chunk.total >= 2 && self.total.is_none_or(|total| total == chunk.total);
        if !is_total_valid {
            return Err(StorageError::Corrupt(
                "the chunk count of a received snapshot is invalid or has changed".to_owned(),
            ));
        }
        self.total = Some(chunk.total);

        let store = self.store.clone();
        let bytes_max = store.shared.options.chunk_bytes_max.saturating_mul(2);
        if chunk.bytes.len() > bytes_max {
            let bytes = chunk.bytes.len();
            return Err(StorageError::TooLarge {
                what: "chunk of a received snapshot",
                bytes,
                bytes_max,
            });
        }

        match self.progress.take() {
            None => self.progress = Some(Self::start(&store, chunk)?.pause()),
            Some(progress) => {
                let mut builder = Builder::resume(&store.shared, progress);
                if chunk.number + 1 == chunk.total {
                    check_trailer(&builder, chunk)?;
                    self.complete = Some(builder.finish()?);
                } else {
                    for (key, value) in &split_rows(&chunk.bytes)? {
                        builder.row(key, value)?;
                    }
                    builder.finish_rows()?;
                    self.progress = Some(builder.pause());
                }
            }
        }

        self.next += 1;
        Ok(self.next)
    }

    fn start<'a>(store: &'a SnapshotStore, chunk: &SnapshotChunk) -> Result<Builder<'a>, StorageError> {
        // Estimate the size: all row chunks except the last are nearly full.
        let parts = chunk.total.saturating_sub(2);
        store.check_disk_space(
            parts
                .saturating_sub(1)
                .saturating_mul(store.shared.options.chunk_bytes_max as u64),
        )?;
        let header = Header::decode(chunk.bytes.clone())
            .map_err(|error| StorageError::Corrupt(format!("cannot decode a received header: {error}")))?;
        let found = header.format_version;
        if found > SNAPSHOT_FORMAT_VERSION {
            return Err(StorageError::NewerFormat {
                found,
                supported: SNAPSHOT_FORMAT_VERSION,
            });
        }
        let own = &store.shared.identity;
        for (what, expected, found) in [
            ("cluster", &own.cluster, header.cluster),
            ("region", &own.region, header.region),
        ] {
            if *expected != found {
                return Err(StorageError::IdentityMismatch {
                    what,
                    expected: expected.clone(),
                    found,
                });
            }
        }
        Builder::create(&store.shared, LogMark::decode(&header.last)?, header.meta.into())
    }

    /// Publishes the received snapshot and returns it. If a newer snapshot already exists, returns that one
    /// instead.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] if chunks are missing, or [`StorageError::Io`].
    pub fn finish(mut self) -> Result<SnapshotInfo, StorageError> {
        match self.complete.take() {
            Some((temporary, info)) => self.store.publish(temporary, info),
            None => Err(StorageError::Corrupt(format!(
                "chunk {} of a received snapshot is missing",
                self.next
            ))),
        }
    }
}

/// Compares the sender's trailer with the received rows. The frame count is ignored, because each node
/// chooses its own chunk size.
fn check_trailer(builder: &Builder<'_>, chunk: &SnapshotChunk) -> Result<(), StorageError> {
    let claimed = Trailer::decode(chunk.bytes.clone())
        .map_err(|error| StorageError::Corrupt(format!("cannot decode a received trailer: {error}")))?;
    let own = builder.trailer();
    if claimed.state_hash == own.state_hash && claimed.rows == own.rows {
        return Ok(());
    }
    Err(StorageError::Corrupt(
        "a received snapshot's rows do not match the state hash in its trailer".to_owned(),
    ))
}
