//! The log's write queue, and the state shared by readers and the writer thread.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard};

use bytes::Bytes;
use redb::Database;
use tokio::sync::{Notify, watch};

use super::view::View;
use super::{LogMark, LogOptions, LogRecord};
use crate::disk_monitor::WriteTimer;
use crate::disk_space::Reserve;
use crate::encryption::StorageCipher;
use crate::error::StorageError;

pub(super) type FlushCallback = Box<dyn FnOnce(io::Result<()>) + Send>;
pub(super) type Done = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// A queued write. Writes reach the disk in queue order.
pub(super) enum Operation {
    Append {
        records: Vec<LogRecord>,
        callback: FlushCallback,
    },
    SaveVote {
        vote: Bytes,
        done: Done,
    },
    TruncateAfter {
        keep_index: Option<u64>,
        done: Done,
    },
    PurgeUpto {
        mark: LogMark,
    },
    SaveCommitted {
        committed: Option<Bytes>,
    },
    PutRow {
        name: String,
        value: Option<Bytes>,
        done: Done,
    },
    Flush {
        done: Done,
    },
}

impl Operation {
    /// Returns whether the operation can wait until another operation triggers a commit.
    pub(super) fn is_lazy(&self) -> bool {
        matches!(self, Self::SaveCommitted { .. })
    }
}

pub(super) struct Queued {
    pub(super) operation: Operation,
    pub(super) sequence: u64,
    pub(super) bytes: usize,
}

/// The state protected by the store's lock.
pub(super) struct State {
    pub(super) view: View,
    queue: VecDeque<Queued>,
    urgent: usize,
    unflushed_bytes: usize,
    next_sequence: u64,
    closing: bool,
    poisoned: Option<String>,
}

impl State {
    pub(super) fn check_usable(&self) -> Result<(), StorageError> {
        match &self.poisoned {
            Some(reason) => Err(StorageError::Poisoned(reason.clone())),
            None => Ok(()),
        }
    }

    /// Queues an operation and returns its sequence number. A committed log id replaces one at the tail of
    /// the queue, so the queue does not grow while the writer is idle.
    pub(super) fn push(&mut self, operation: Operation, bytes: usize) -> u64 {
        self.next_sequence += 1;
        self.unflushed_bytes += bytes;
        if operation.is_lazy() {
            self.queue.pop_back_if(|last| last.operation.is_lazy());
        } else {
            self.urgent += 1;
        }
        self.queue.push_back(Queued {
            operation,
            sequence: self.next_sequence,
            bytes,
        });
        self.next_sequence
    }

    /// Removes as many operations from the front of the queue as fit into one commit.
    fn take_batch(&mut self, options: &LogOptions) -> Vec<Queued> {
        let mut batch = Vec::new();
        let mut bytes = 0usize;
        while batch.len() < options.batch_operations_max
            && let Some(next) = self.queue.front()
        {
            if !batch.is_empty() && bytes + next.bytes > options.batch_bytes_max {
                break;
            }
            bytes += next.bytes;
            let Some(next) = self.queue.pop_front() else { break };
            self.urgent -= usize::from(!next.operation.is_lazy());
            batch.push(next);
        }
        batch
    }
}

/// Everything the handles and the writer thread share.
pub(super) struct Shared {
    /// Locked exclusively only to shrink the file.
    pub(super) database: RwLock<Database>,
    /// The size of the stored entries.
    pub(super) stored_bytes: AtomicU64,
    pub(super) cipher: Arc<StorageCipher>,
    pub(super) options: LogOptions,
    pub(super) reserve: Arc<Reserve>,
    pub(super) flushed_index: watch::Sender<Option<u64>>,
    pub(super) commit_timer: Arc<WriteTimer>,
    state: Mutex<State>,
    work: Condvar,
    space: Notify,
}

impl Shared {
    pub(super) fn new(
        database: Database,
        cipher: Arc<StorageCipher>,
        options: LogOptions,
        view: View,
        reserve: Arc<Reserve>,
        stored_bytes: u64,
    ) -> Self {
        let flushed = view.last().map(|mark| mark.index);
        let state = State {
            view,
            queue: VecDeque::new(),
            urgent: 0,
            unflushed_bytes: 0,
            next_sequence: 0,
            closing: false,
            poisoned: None,
        };
        Self {
            database: RwLock::new(database),
            stored_bytes: AtomicU64::new(stored_bytes),
            cipher,
            options,
            reserve,
            flushed_index: watch::Sender::new(flushed),
            commit_timer: Arc::default(),
            state: Mutex::new(state),
            work: Condvar::new(),
            space: Notify::new(),
        }
    }

    /// Locks the state. The lock is never held during disk I/O. Panics if the lock is poisoned, because the
    /// state may then be inconsistent.
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("nothing panics while holding the log's lock")
    }

    pub(super) fn database(&self) -> RwLockReadGuard<'_, Database> {
        self.database
            .read()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    pub(super) fn wake_writer(&self) {
        self.work.notify_one();
    }

    pub(super) fn close(&self) {
        self.lock().closing = true;
        self.wake_writer();
    }

    /// Waits until fewer than `queue_bytes_max` bytes are unflushed, or the store is poisoned.
    pub(super) async fn wait_for_queue_space(&self) {
        loop {
            let notified = self.space.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            {
                let state = self.lock();
                if state.unflushed_bytes < self.options.queue_bytes_max || state.poisoned.is_some() {
                    return;
                }
            }
            notified.await;
        }
    }

    /// Blocks until an operation needs a commit, and returns the next batch. Returns `None` once the store is
    /// closed and the queue is empty.
    pub(super) fn next_batch(&self) -> Option<Vec<Queued>> {
        let mut state = self.lock();
        while state.urgent == 0 && !state.closing {
            state = self
                .work
                .wait(state)
                .expect("nothing panics while holding the log's lock");
        }
        let batch = state.take_batch(&self.options);
        (!batch.is_empty()).then_some(batch)
    }

    /// Queues the next step of a purge behind the waiting writes, unless a later purge has replaced it.
    pub(super) fn purge_further(&self, mark: LogMark) {
        let mut state = self.lock();
        if state.view.purged.as_ref() == Some(&mark) {
            state.push(Operation::PurgeUpto { mark }, 0);
        }
    }

    /// Records that a batch is durable and wakes blocked appends.
    pub(super) fn batch_flushed(&self, sequence: u64, bytes: usize, vote: Option<Bytes>) {
        let mut state = self.lock();
        state.unflushed_bytes -= bytes;
        state.view.flushed(sequence, self.options.recent_bytes_max);
        if vote.is_some() {
            state.view.vote = vote;
        }
        drop(state);
        self.space.notify_waiters();
    }

    /// Makes all future writes fail, and returns the operations that were still queued.
    pub(super) fn poison(&self, reason: &str) -> Vec<Queued> {
        let mut state = self.lock();
        state.poisoned.get_or_insert_with(|| reason.to_owned());
        state.urgent = 0;
        state.unflushed_bytes = 0;
        let waiting = state.queue.drain(..).collect();
        drop(state);
        self.space.notify_waiters();
        waiting
    }
}
