//! The Raft log and the other data that must not be lost: the vote, committed log id, purge point, snapshot
//! index, boot count and peer table. All of it lives in one redb file.
//!
//! Every write enters one queue, and a single thread commits the waiting writes together with one fdatasync
//! (group commit). An appended entry is readable as soon as it is queued. Its callback runs after the sync,
//! in append order. Entries are opaque bytes, and this module must not depend on openraft.
//!
//! A failed commit poisons the store: the fatal hook runs, all waiting writes fail, and no later write is
//! accepted. There is no retry, because the disk's contents are unknown after a failed fsync.

mod file;
mod options;
mod queue;
mod record;
pub(crate) mod table;
mod view;
mod writer;

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, RwLockReadGuard, mpsc};
use std::thread::JoinHandle;

use bytes::Bytes;
use redb::{Database, ReadTransaction, ReadableDatabase};
use tokio::sync::oneshot;

pub use options::{FatalHook, LogOptions};
pub use record::{LogMark, LogRecord};

use crate::disk_monitor::WriteTimer;
use crate::disk_space::{Reserve, Writable};
use crate::encryption::StorageCipher;
use crate::error::StorageError;
use queue::{Done, FlushCallback, Operation, Shared};
use view::View;

/// A handle to a node's durable log. Cloning is cheap. Dropping the last clone blocks until the writer thread
/// has committed all queued writes and exited.
#[derive(Clone)]
pub struct LogStore {
    owner: Arc<Owner>,
}

/// Stops the writer thread when the last handle is dropped.
struct Owner {
    shared: Arc<Shared>,
    writer: Mutex<Option<JoinHandle<()>>>,
}

impl LogStore {
    /// Loads the log's state and starts the writer thread. The database's tables must already exist.
    pub(crate) fn start(
        database: Database,
        cipher: Arc<StorageCipher>,
        options: LogOptions,
        reserve: Arc<Reserve>,
    ) -> Result<Self, StorageError> {
        let view = View::new(table::read_stored_log(&database, &cipher)?);
        let stored_bytes = table::entry_bytes(&database)?;
        let shared = Arc::new(Shared::new(
            database,
            cipher,
            options,
            view,
            reserve,
            stored_bytes,
        ));
        let writer = writer::spawn(Arc::clone(&shared))?;
        Ok(Self {
            owner: Arc::new(Owner {
                shared,
                writer: Mutex::new(Some(writer)),
            }),
        })
    }

    fn shared(&self) -> &Shared {
        &self.owner.shared
    }

    /// Appends entries and returns once they are readable, which is before they are durable. Waits only while
    /// the queue exceeds `queue_bytes_max`.
    ///
    /// `on_flushed` runs on the writer thread after the sync, in append order, and must not block.
    ///
    /// # Errors
    /// [`StorageError::OutOfOrder`] if the entries do not continue the log, [`StorageError::TooLarge`] if one
    /// exceeds `entry_bytes_max`, or [`StorageError::Poisoned`]. On error nothing is appended and
    /// `on_flushed` is never called.
    pub async fn append(
        &self,
        records: Vec<LogRecord>,
        on_flushed: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> Result<(), StorageError> {
        let shared = self.shared();
        let bytes_max = shared.options.entry_bytes_max;
        if let Some(record) = records.iter().find(|record| record.payload.len() > bytes_max) {
            let bytes = record.payload.len();
            return Err(StorageError::TooLarge {
                what: "log entry",
                bytes,
                bytes_max,
            });
        }

        shared.wait_for_queue_space().await;
        let mut state = shared.lock();
        state.check_usable()?;
        state.view.check_follows(&records)?;

        let bytes = records.iter().map(LogRecord::size_bytes).sum();
        let callback: FlushCallback = Box::new(on_flushed);
        let sequence = state.push(
            Operation::Append {
                records: records.clone(),
                callback,
            },
            bytes,
        );
        state.view.append(records, sequence);

        drop(state);
        shared.wake_writer();
        Ok(())
    }

    /// Reads the entries in `range` that the log holds, up to `bytes_max` payload bytes. The first entry is
    /// returned regardless of its size. May block on disk I/O, so async callers should use
    /// [`LogStore::read`].
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] if an entry is missing, or [`StorageError::Tampered`] if one was modified.
    pub fn read_blocking(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogRecord>, StorageError> {
        match self.plan(range, bytes_max)? {
            (plan, None) => Ok(plan.memory),
            (plan, Some(transaction)) => self.finish_read(plan, &transaction, bytes_max),
        }
    }

    /// Like [`LogStore::read_blocking`], but performs any disk I/O on a blocking thread.
    ///
    /// # Errors
    /// The same as [`LogStore::read_blocking`].
    pub async fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogRecord>, StorageError> {
        let (plan, transaction) = self.plan(range, bytes_max)?;
        let Some(transaction) = transaction else {
            return Ok(plan.memory);
        };
        let store = self.clone();
        let reading = tokio::task::spawn_blocking(move || store.finish_read(plan, &transaction, bytes_max));
        reading
            .await
            .map_err(|error| StorageError::Engine(format!("log reader: {error}")))?
    }

    /// Plans a read. If it needs the disk, also starts a transaction under the same lock, so that both see
    /// the same log.
    fn plan(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<(view::Plan, Option<ReadTransaction>), StorageError> {
        let state = self.shared().lock();
        let plan = state.view.plan(range, bytes_max);
        if plan.disk.is_empty() {
            return Ok((plan, None));
        }
        let transaction = self
            .shared()
            .database()
            .begin_read()
            .map_err(StorageError::engine)?;
        Ok((plan, Some(transaction)))
    }

    fn finish_read(
        &self,
        plan: view::Plan,
        transaction: &ReadTransaction,
        bytes_max: usize,
    ) -> Result<Vec<LogRecord>, StorageError> {
        let disk_end = plan.disk.end;
        let mut records = table::read_entries(transaction, &self.shared().cipher, plan.disk, bytes_max)?;
        if records.last().is_none_or(|record| record.index + 1 < disk_end) {
            return Ok(records);
        }
        let mut bytes: usize = records.iter().map(|record| record.payload.len()).sum();
        for record in plan.memory {
            bytes = bytes.saturating_add(record.payload.len());
            if bytes > bytes_max {
                break;
            }
            records.push(record);
        }
        Ok(records)
    }

    /// Durably deletes all entries after `kept`, or all entries if it is `None`.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a write has failed.
    pub async fn truncate_after(&self, kept: Option<LogMark>) -> Result<(), StorageError> {
        let keep_index = kept.as_ref().map(|mark| mark.index);
        let (done, waiting) = Self::completion_channel();
        self.enqueue(Operation::TruncateAfter { keep_index, done }, |view| {
            view.truncate_after(kept)
        })?;
        waiting.await
    }

    /// Deletes all entries up to and including `mark`, without waiting for the disk. The writer deletes them
    /// in steps, so other writes are not delayed. Purging beyond the last entry leaves an empty log that
    /// continues after `mark`.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a write has failed.
    pub fn purge_upto(&self, mark: LogMark) -> Result<(), StorageError> {
        self.enqueue(Operation::PurgeUpto { mark: mark.clone() }, |view| {
            view.purge_upto(mark)
        })
    }

    /// Saves the vote after all writes queued before it. Returns once the vote is durable and visible through
    /// [`LogStore::vote`].
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a write has failed.
    pub async fn save_vote(&self, vote: Bytes) -> Result<(), StorageError> {
        let (done, waiting) = Self::completion_channel();
        self.enqueue(Operation::SaveVote { vote, done }, |_| ())?;
        waiting.await
    }

    /// Returns the last durable vote.
    pub fn vote(&self) -> Option<Bytes> {
        self.shared().lock().view.vote.clone()
    }

    /// Queues the committed log id for the next commit. It causes no sync of its own, and never becomes
    /// durable before the entries queued ahead of it.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a write has failed.
    pub fn save_committed(&self, committed: Option<Bytes>) -> Result<(), StorageError> {
        let shown = committed.clone();
        self.enqueue(Operation::SaveCommitted { committed }, |view| {
            view.committed = shown
        })
    }

    /// Returns the last saved committed log id, which may not be durable yet.
    pub fn committed(&self) -> Option<Bytes> {
        self.shared().lock().view.committed.clone()
    }

    /// Returns the position of the last entry, or the purge point if the log is empty.
    pub fn last(&self) -> Option<LogMark> {
        self.shared().lock().view.last().cloned()
    }

    /// Returns the index of the first readable entry.
    pub fn first_index(&self) -> Option<u64> {
        self.shared().lock().view.first_index()
    }

    /// Returns the position of the last purged entry.
    pub fn purged(&self) -> Option<LogMark> {
        self.shared().lock().view.purged.clone()
    }

    /// Returns the highest index that is durable or purged. The image never advances beyond it.
    pub fn flushed_index(&self) -> Option<u64> {
        *self.shared().flushed_index.borrow()
    }

    /// Returns which writes the disk still has space for. The store does not enforce this, so callers must
    /// check before they append.
    pub fn writable(&self) -> Writable {
        self.shared().reserve.writable()
    }

    /// Returns the size of the entries in the log's file.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.shared().stored_bytes.load(Ordering::Relaxed)
    }

    /// Returns the data folder's path, for use in messages.
    pub fn folder(&self) -> &Path {
        self.shared().reserve.folder()
    }

    /// Returns the timer of the log's commits.
    pub fn commit_timer(&self) -> &Arc<WriteTimer> {
        &self.shared().commit_timer
    }

    /// Returns the database, for the unencrypted rows. redb makes their writer wait for the log's.
    pub(crate) fn database(&self) -> RwLockReadGuard<'_, Database> {
        self.shared().database()
    }

    pub(crate) fn reserve(&self) -> &Arc<Reserve> {
        &self.shared().reserve
    }

    /// Waits until all writes queued so far are durable, including the committed log id.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`] if a write has failed.
    pub async fn flush(&self) -> Result<(), StorageError> {
        let (done, waiting) = Self::completion_channel();
        self.enqueue(Operation::Flush { done }, |_| ())?;
        waiting.await
    }

    /// Durably writes a named row, or deletes it if `value` is `None`.
    pub(crate) async fn put_row(&self, name: String, value: Option<Bytes>) -> Result<(), StorageError> {
        let (done, waiting) = Self::completion_channel();
        self.enqueue(Operation::PutRow { name, value, done }, |_| ())?;
        waiting.await
    }

    /// Like [`LogStore::put_row`], but blocks the calling thread.
    pub(crate) fn put_row_blocking(&self, name: String, value: Option<Bytes>) -> Result<(), StorageError> {
        let (sender, waiting) = mpsc::channel();
        let done = Box::new(move |result| drop(sender.send(result)));
        self.enqueue(Operation::PutRow { name, value, done }, |_| ())?;
        waiting.recv().unwrap_or_else(|_| Err(Self::writer_gone()))
    }

    /// Reads a named row from disk. Queued writes are not visible.
    pub(crate) fn row(&self, name: &str) -> Result<Option<Bytes>, StorageError> {
        let transaction = self
            .shared()
            .database()
            .begin_read()
            .map_err(StorageError::engine)?;
        table::read_row(&transaction, &self.shared().cipher, name)
    }

    /// Reads all rows whose name starts with `prefix`.
    pub(crate) fn rows(&self, prefix: &str) -> Result<Vec<(String, Bytes)>, StorageError> {
        let transaction = self
            .shared()
            .database()
            .begin_read()
            .map_err(StorageError::engine)?;
        table::read_rows(&transaction, &self.shared().cipher, prefix)
    }

    /// Queues an operation and updates the view under one lock, so that the disk receives changes in the
    /// order in which readers see them.
    fn enqueue(&self, operation: Operation, change: impl FnOnce(&mut View)) -> Result<(), StorageError> {
        let shared = self.shared();
        let mut state = shared.lock();
        state.check_usable()?;
        let is_lazy = operation.is_lazy();
        state.push(operation, 0);
        change(&mut state.view);
        drop(state);
        if !is_lazy {
            shared.wake_writer();
        }
        Ok(())
    }

    /// Returns a completion callback for the writer and a future for its result. The caller may drop the
    /// future.
    fn completion_channel() -> (Done, impl Future<Output = Result<(), StorageError>>) {
        let (sender, waiting) = oneshot::channel();
        let done = Box::new(move |result| drop(sender.send(result)));
        (done, async move {
            waiting.await.unwrap_or_else(|_| Err(Self::writer_gone()))
        })
    }

    fn writer_gone() -> StorageError {
        StorageError::Poisoned("the log writer stopped before completing the write".to_owned())
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.shared.close();
        let writer = match self.writer.get_mut() {
            Ok(writer) => writer.take(),
            Err(poisoned) => poisoned.into_inner().take(),
        };
        // A callback may own the last handle. The writer thread must not join itself.
        if let Some(writer) = writer
            && writer.thread().id() != std::thread::current().id()
            && writer.join().is_err()
        {
            tracing::error!("the log's writer thread panicked");
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
