//! The image: a rebuildable on-disk copy of the applied state, which saves a restart from replaying the log.
//!
//! The image is stored in sled, which is not durable by default and may panic on files left by a power
//! failure. Nothing therefore depends on it. It never blocks or fails the state machine, and an image that is
//! unusable at startup is deleted and rebuilt from the snapshot and the log.
//!
//! The image is a journal in a single sled tree: encrypted chunks of row changes, followed by a head with the
//! applied log id, the membership and the state hash. An image without a head is incomplete. When most of the
//! changes have been replaced by later ones, the image is rebuilt from the state in memory.

mod changes;
mod journal;
mod load;
mod tree;
mod writer;

use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;

use crate::disk::DataFolder;
use crate::log::LogMark;
use crate::state_hash::StateHash;
pub use changes::ImageChanges;
use journal::Journal;
use writer::Shared;

/// Limits and timing of the image.
#[derive(Clone, Debug)]
pub struct ImageOptions {
    /// The size of sled's page cache, in bytes. A large image may cache a thirty-second of its size.
    pub cache_bytes: u64,
    /// The obsolete data that an image of any size may hold without being rebuilt, in bytes.
    pub surplus_bytes: u64,
    /// The maximum size of queued changes, in bytes. Beyond it, the image drops the queue and requests a
    /// rebuild. During a rebuild, the limit grows by what has been rebuilt.
    pub queue_bytes_max: usize,
    /// How long changes are batched before they are written, in milliseconds.
    pub gather_ms: u64,
    /// The minimum time between two rebuilds on a running node, in milliseconds.
    pub rebuild_interval_ms_min: u64,
}

impl Default for ImageOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 4 << 20,
            surplus_bytes: 8 << 20,
            queue_bytes_max: 64 << 20,
            gather_ms: 200,
            rebuild_interval_ms_min: 10_000,
        }
    }
}

impl ImageOptions {
    fn gather(&self) -> Duration {
        Duration::from_millis(self.gather_ms)
    }
}

/// The part of the applied state that is not stored in rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageMeta {
    /// The last applied log entry.
    pub applied: LogMark,
    /// The encoded Raft membership at the last applied entry. It is opaque to this crate.
    pub membership: Bytes,
    /// The state hash at the last applied entry.
    pub state_hash: StateHash,
}

/// The changes made by one or more applied entries.
pub struct ImageBatch {
    /// The changed rows.
    pub changes: ImageChanges,
    /// The metadata after these changes.
    pub meta: ImageMeta,
}

/// All rows of a state. The iterator reads a cheap copy of the state and encodes rows while they are written.
pub type ImageRows = Box<dyn Iterator<Item = (Bytes, Bytes)> + Send>;

/// A callback that receives each `(key, value)` of an image being opened. It returns a description of the
/// problem if the row cannot be decoded.
pub type OnRow<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), String> + 'a;

/// The result of opening an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageOutcome {
    /// The image is complete and consistent with the log. All its rows were passed to the callback.
    Usable(ImageMeta),
    /// The image was unusable and has been deleted. The caller must discard any rows that it received,
    /// recover from the snapshot and the log, and then call [`ImageStore::rebuild`].
    Rebuild {
        /// Why the image was unusable.
        reason: String,
    },
}

/// A handle to the image and its background writer. Cloning is cheap. Dropping the last clone writes the
/// queued changes whose log entries are durable, then stops the writer.
#[derive(Clone)]
pub struct ImageStore {
    owner: Arc<Owner>,
}

struct Owner {
    shared: Arc<Shared>,
    writer: Mutex<Option<JoinHandle<()>>>,
}

impl ImageStore {
    /// Opens the image, checks that it lies between the current `snapshot` and the end of the log, and passes
    /// every row to `on_row`, once and in any order. Blocks on disk I/O.
    ///
    /// This never fails. An unusable image, including one with a row that `on_row` rejects, is deleted with a
    /// warning and rebuilt once there is enough disk space.
    pub fn open(
        disk: &DataFolder,
        snapshot: Option<&LogMark>,
        options: ImageOptions,
        on_row: &mut OnRow<'_>,
    ) -> (Self, ImageOutcome) {
        let mut journal = Journal::new(disk, &options);
        let outcome = match load::load(disk, &mut journal, snapshot, on_row) {
            Ok(meta) => ImageOutcome::Usable(meta),
            Err(reason) => {
                // A new node has no image yet, which is not worth a warning.
                if snapshot.is_some() || disk.log().last().is_some() {
                    metrics::counter!("kms_image_rebuilds_total").increment(1);
                    tracing::warn!(%reason, "rebuilding the state image from the snapshot and the log");
                }
                if let Err(reason) = journal.wipe() {
                    tracing::warn!(%reason, "cannot delete the unusable state image");
                }
                ImageOutcome::Rebuild { reason }
            }
        };
        let following = matches!(outcome, ImageOutcome::Usable(_));
        let shared = Arc::new(Shared::new(disk.log().clone(), options, following));
        let writer = writer::spawn(Arc::clone(&shared), journal);
        (
            Self {
                owner: Arc::new(Owner {
                    shared,
                    writer: Mutex::new(writer),
                }),
            },
            outcome,
        )
    }

    /// Queues changes without blocking. They are written once their log entry is durable on this node. If the
    /// queue overflows, the image stops accepting changes and [`ImageStore::needs_rebuild`] reports it.
    pub fn persist(&self, batch: ImageBatch) {
        self.owner.shared.persist(batch);
    }

    /// Returns whether the state machine should call [`ImageStore::rebuild`] with a copy of the state.
    pub fn needs_rebuild(&self) -> bool {
        self.owner.shared.needs_rebuild()
    }

    /// Rewrites the image from a complete state in the background. Changes queued afterwards are applied on
    /// top of it.
    pub fn rebuild(&self, rows: ImageRows, meta: ImageMeta) {
        self.owner.shared.rebuild(rows, meta);
    }

    /// Stops accepting changes until the next rebuild, for example because a snapshot was installed.
    pub fn mark_for_rebuild(&self, reason: &str) {
        self.owner.shared.mark_for_rebuild(reason);
    }

    /// Returns the last log index written to the image, or `None` while the image is incomplete.
    pub fn persisted_index(&self) -> Option<u64> {
        self.owner.shared.persisted_index()
    }

    /// Returns a handle that does not keep the writer running.
    pub fn progress(&self) -> ImageProgress {
        ImageProgress(Arc::clone(&self.owner.shared))
    }
}

/// Requests a rebuild of the image, and observes it.
pub struct ImageProgress(Arc<Shared>);

impl ImageProgress {
    /// Has the image deleted and written again, starting when the next entry is applied.
    pub fn request_rebuild(&self, reason: &str) {
        self.0.mark_for_rebuild(reason);
    }

    /// Returns whether a rebuild is outstanding. A disabled image is never rebuilt.
    pub fn is_rebuilding(&self) -> bool {
        self.0.is_rebuilding()
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.shared.close();
        let writer = match self.writer.get_mut() {
            Ok(writer) => writer.take(),
            Err(poisoned) => poisoned.into_inner().take(),
        };
        // A rebuild's row iterator may own the last handle. The writer thread must not join itself.
        if let Some(writer) = writer
            && writer.thread().id() != std::thread::current().id()
            && writer.join().is_err()
        {
            tracing::warn!("the image writer thread panicked; the image will be checked at the next start");
        }
    }
}

#[cfg(test)]
mod tests;
