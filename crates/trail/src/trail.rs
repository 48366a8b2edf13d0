//! The public handle of a trail, for writing, searching and reading.

use crate::archive::{ArchiveStatus, Progress};
use crate::changes::{self, changes_of};
use crate::event::Note;
use crate::maintenance::SegmentMaintenance;
use crate::opening::{Opened, open};
use crate::queue::Queue;
use crate::store::Store;
use crate::writer::Writer;
use crate::{Digest, Disk, Event, Line, Query, TrailError};
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;
use tokio::sync::oneshot;

/// The location, identity and retention of a trail.
#[derive(Clone)]
pub struct Options {
    /// The folder of the segments. It is created if necessary.
    pub folder: PathBuf,
    /// The node's region.
    pub region: String,
    /// The node's id.
    pub node: u64,
    /// The version of `kmsd`, which is recorded at each start.
    pub version: String,
    /// The size at which a segment is closed.
    pub segment_bytes: u32,
    /// How long lines are kept, in milliseconds.
    pub keep_ms: u64,
    /// The size limit of all segments on disk, in bytes.
    pub bytes_max: u64,
    /// The location of the audit archive, if there is one. Lines then expire only after their upload.
    pub archive: Option<String>,
    /// The newest line that the node has recorded outside the trail. It reveals a trail that was rolled back.
    pub known: Option<(u64, Digest)>,
    /// Returns the time for new lines, in milliseconds since the Unix epoch.
    pub clock: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// Returns the cluster time, once a majority of clocks agree. Retention uses only this time.
    pub agreed_time: Arc<dyn Fn() -> Option<u64> + Send + Sync>,
    /// Writes the active segment.
    pub disk: Arc<dyn Disk>,
    /// Lowers the priority of the calling thread. The maintenance thread calls it once.
    pub lower_priority: fn(),
    /// Releases the memory that the allocator keeps for the calling thread. Each thread calls it periodically
    /// while it has no work.
    pub release_memory: fn(),
    /// The runtime of the tasks that wait for their records.
    pub runtime: tokio::runtime::Handle,
}

/// A serialized event, ready to be written.
#[derive(Debug, Clone)]
pub struct Entry {
    pub(crate) json: Vec<u8>,
    pub(crate) terms: Vec<u64>,
    pub(crate) record: Record,
}

/// The role of a line in the trail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// The change with this `eventID` is about to be proposed.
    Intent(String),
    /// The change with this `eventID` has ended. This closes its intent.
    Outcome(String),
    /// A line without an intent that needs a signature, such as a read-only call.
    Plain,
    /// A copy in the chain of changes.
    Copy,
    /// A note that needs no signature.
    Note,
}

impl Entry {
    /// Serializes an event.
    pub fn new(event: &Event<'_>, record: Record) -> Self {
        Self {
            json: event.to_json(),
            terms: event.term_hashes(),
            record,
        }
    }

    pub(crate) fn note(note: &Note, region: &str) -> Self {
        Self::new(&note.event(region), Record::Note)
    }
}

/// The reason why a record was not written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The write or sync failed.
    #[error("the audit trail cannot be written: {0}")]
    Disk(String),
    /// The caller stopped waiting for a disk that hangs. The record is still queued.
    #[error("the audit trail cannot be written: {0}")]
    Hung(String),
    /// Too many records are waiting.
    #[error("too many records are waiting to be written to the audit trail")]
    Overloaded,
    /// The node is shutting down.
    #[error("the audit trail is closed")]
    Closed,
}

/// The health and size of a trail.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrailStatus {
    /// The cause of the failure, while the trail cannot be written.
    pub problem: Option<String>,
    /// The last line that needs a signature.
    pub head: Option<(u64, Digest)>,
    /// The size of all segments on disk.
    pub bytes: u64,
    /// The size at which the oldest segments are evicted.
    pub bytes_max: u64,
    /// The time of the oldest line, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<u64>,
    /// The number of lines that the size limit has evicted since the trail was opened.
    pub removed_early: u64,
    /// Files that were found deleted, replaced or truncated since it was opened.
    pub files_damaged: u64,
    /// The progress of its uploads, if it has an archive.
    pub archive: Option<ArchiveStatus>,
}

impl TrailStatus {
    /// Estimates how long the size limit keeps a record, at the average rate of the records that it holds.
    pub fn capacity_ms(&self, now_ms: u64) -> Option<u64> {
        // The first seconds of a trail are no measure of its rate.
        let least_ms = if self.removed_early > 0 { 0 } else { 600_000 };
        let age_ms = now_ms.saturating_sub(self.oldest_ms?).max(least_ms);
        u64::try_from((u128::from(age_ms) * u128::from(self.bytes_max)).checked_div(self.bytes.into())?).ok()
    }
}

/// The state that the writer shares with readers.
pub(crate) struct Shared {
    pub(crate) store: Store,
    pub(crate) status: Mutex<TrailStatus>,
    pub(crate) queue: Queue,
    pub(crate) uses_journal: AtomicBool,
    /// Whether evicted changes move to a second chain. False in that chain itself.
    pub(crate) keeps_changes: bool,
    /// The chain of changes, once there is one.
    pub(crate) changes: OnceLock<Trail>,
    pub(crate) archive: Option<Progress>,
}

impl Shared {
    pub(crate) fn status(&self) -> MutexGuard<'_, TrailStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the chain of changes, which is opened or created at the first call.
    pub(crate) fn open_changes(&self, main: &Options) -> Result<&Trail, TrailError> {
        if let Some(changes) = self.changes.get() {
            return Ok(changes);
        }
        let options = Options {
            folder: main.folder.join(changes::FOLDER),
            node: changes_of(main.node),
            segment_bytes: main.segment_bytes / 2,
            bytes_max: main.bytes_max / 2,
            known: None,
            archive: None,
            ..main.clone()
        };
        let changes = Trail::open_chain(options, false)?;
        Ok(self.changes.get_or_init(|| changes))
    }
}

/// An open trail. Dropping it writes all waiting records.
pub struct Trail {
    shared: Arc<Shared>,
    region: String,
    threads: Vec<JoinHandle<()>>,
}

impl fmt::Debug for Trail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trail")
            .field("folder", &self.shared.store.folder())
            .finish()
    }
}

impl Trail {
    /// Opens or creates a trail. Changes that were in progress when the node stopped are recorded as
    /// `OutcomeUnknown`.
    ///
    /// # Errors
    /// Fails if the folder cannot be read. If it cannot be written, [`Trail::status`] reports that instead.
    pub fn open(options: Options) -> Result<Self, TrailError> {
        Self::open_chain(options, true)
    }

    fn open_chain(options: Options, keeps_changes: bool) -> Result<Self, TrailError> {
        let Opened { store, tail } = open(&options)?;
        let head = tail.head;
        let shared = Arc::new(Shared {
            store,
            status: Mutex::new(TrailStatus {
                head,
                bytes_max: options.bytes_max,
                files_damaged: u64::from(tail.is_damaged),
                ..TrailStatus::default()
            }),
            queue: Queue::default(),
            uses_journal: AtomicBool::new(false),
            keeps_changes,
            changes: OnceLock::new(),
            archive: options
                .archive
                .as_ref()
                .map(|location| Progress::load(&options.folder, location)),
        });
        if keeps_changes && options.folder.join(changes::FOLDER).is_dir() {
            shared.open_changes(&options)?;
        }

        let (closed, to_keep) = channel();
        let keeper = SegmentMaintenance::new(Arc::clone(&shared), options.clone());
        let region = options.region.clone();
        let writer = Writer::new(Arc::clone(&shared), options, tail, closed);

        let start = |name: &str, run: Box<dyn FnOnce() + Send>| {
            let thread = std::thread::Builder::new().name(name.to_owned());
            thread
                .spawn(run)
                .map_err(|error| TrailError::new("cannot start a thread", error))
        };
        let threads = vec![
            start("kms-trail", Box::new(move || writer.run()))?,
            start("kms-trail-keep", Box::new(move || keeper.run(&to_keep)))?,
        ];

        Ok(Self {
            shared,
            region,
            threads,
        })
    }

    /// Lets the writer make lines durable in a journal, which is faster than syncing their segment. Earlier
    /// releases do not read the journal, so call this only once the node cannot return to one of them.
    pub fn enable_journal(&self) {
        self.shared.uses_journal.store(true, Ordering::Relaxed);
    }

    /// Writes an event and waits until it is durable.
    ///
    /// # Errors
    /// Fails if the event was not written. After a disk error, the outcome of a change is written later, when
    /// the disk recovers. Any other event is discarded.
    pub fn write(&self, entry: Entry) -> impl Future<Output = Result<(), WriteError>> + Send {
        self.write_all([entry])
    }

    /// Writes consecutive events with one sync, all or nothing, and waits until they are durable.
    ///
    /// # Errors
    /// As [`Trail::write`].
    pub async fn write_all(&self, entries: impl IntoIterator<Item = Entry>) -> Result<(), WriteError> {
        let (done, written) = oneshot::channel();
        if let Some(_gathering) = self.shared.queue.push(entries, done)? {
            // Let the other tasks that are ready add their records to this group. Unlike a timer, this never
            // leaves a processor idle.
            tokio::task::yield_now().await;
        }
        written.await.unwrap_or(Err(WriteError::Closed))
    }

    /// Queues an event without waiting until it is durable.
    pub fn write_detached(&self, entry: Entry) {
        if let Err(error) = self.shared.queue.push([entry], oneshot::channel().0) {
            tracing::error!(%error, "cannot queue an audit record, so it is lost");
        }
    }

    /// Writes a note about the trail itself.
    ///
    /// # Errors
    /// As [`Trail::write`].
    pub async fn note(&self, note: &Note) -> Result<(), WriteError> {
        self.write(Entry::note(note, &self.region)).await
    }

    /// Writes a note that becomes the trail's head, so that the next signature covers it.
    ///
    /// # Errors
    /// As [`Trail::write`].
    pub async fn note_to_sign(&self, note: &Note) -> Result<(), WriteError> {
        self.write(Entry::new(&note.event(&self.region), Record::Plain))
            .await
    }

    pub(crate) fn write_blocking(&self, entries: Vec<Entry>) -> Result<(), WriteError> {
        self.shared.queue.write_blocking(entries)
    }

    pub(crate) fn store(&self) -> &Store {
        &self.shared.store
    }

    pub(crate) fn archive_progress(&self) -> Option<&Progress> {
        self.shared.archive.as_ref()
    }

    /// Returns the chain of changes. It exists once the size limit has evicted the record of a change.
    pub fn changes(&self) -> Option<&Self> {
        self.shared.changes.get()
    }

    /// Returns the cause of the failure, while the trail cannot be written.
    pub fn problem(&self) -> Option<String> {
        self.shared.status().problem.clone()
    }

    /// The number of the last line; 0 if there is none.
    pub fn last(&self) -> u64 {
        self.shared.store.active().next() - 1
    }

    /// Returns the trail's health and size, including its chain of changes.
    pub fn status(&self) -> TrailStatus {
        let mut status = self.shared.status().clone();
        status.bytes = self.shared.store.disk_bytes();
        if let Some(changes) = self.changes().map(Self::status) {
            status.bytes += changes.bytes;
            status.removed_early += changes.removed_early;
            status.files_damaged += changes.files_damaged;
        }

        let active = self.shared.store.active();
        let closed = self.shared.store.closed();
        let first = active.blocks.first().map(|block| block.earliest_ms);
        status.oldest_ms = closed.values().next().map(|oldest| oldest.earliest_ms).or(first);

        let oldest = closed.keys().next().copied().unwrap_or(active.first);
        status.archive = self.archive_progress().map(|progress| {
            let archive = *progress.status();
            let waiting_from = oldest.max(archive.archived.saturating_add(1));
            ArchiveStatus {
                backlog: active.next().saturating_sub(waiting_from),
                until_ms: archive.until_ms.max(status.oldest_ms.unwrap_or(0)),
                ..archive
            }
        });
        status
    }

    /// Returns the newest matching lines, up to the limit. Blocks on the disk.
    ///
    /// # Errors
    /// Fails if a segment cannot be read.
    pub fn search(&self, query: &Query<'_>) -> io::Result<Vec<Line>> {
        changes::search(self.store(), self.changes().map(Self::store), query)
    }

    /// Returns the part of the trail that a search covers, or `None` if a file has been damaged.
    pub fn span(&self) -> Option<crate::Span> {
        if self.shared.status().files_damaged > 0 {
            return None;
        }
        Some(crate::Span {
            until_ms: u64::MAX,
            ..self.store().span()?
        })
    }

    /// Returns a batch of complete lines, starting at `from` or at the oldest remaining line, and the
    /// sequence number of the next batch. Returns `None` at the end of the trail. Blocks on the disk.
    ///
    /// # Errors
    /// Fails if a segment cannot be read.
    pub fn read(&self, from: u64) -> io::Result<Option<(Vec<u8>, u64)>> {
        self.shared.store.read_from(from)
    }
}

impl Drop for Trail {
    fn drop(&mut self) {
        self.shared.queue.close();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the audit trail panicked");
            }
        }
    }
}
