//! The log's writer thread. It encrypts queued writes, commits them in batches and notifies their callers.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::thread::JoinHandle;

use bytes::Bytes;
use redb::{CompactionError, CompactionMode, ReadableTable, Table, WriteTransaction};

use super::LogMark;
use super::queue::{Done, FlushCallback, Operation, Queued, Shared};
use super::table::{self, ENTRIES, ROW_COMMITTED, ROW_PURGED, ROW_VOTE, ROWS};
use crate::disk_space::Writable;
use crate::encryption::StorageCipher;
use crate::error::StorageError;
use crate::snapshot::LONG_LOG_BYTES_MIN;

/// The maximum number of entries purged in one commit. This delays other writes by only a few milliseconds.
const PURGE_STEP_ENTRIES: u64 = 512;

pub(super) fn spawn(shared: Arc<Shared>) -> Result<JoinHandle<()>, StorageError> {
    std::thread::Builder::new()
        .name("kms-log-writer".to_owned())
        .spawn(move || run(&shared))
        .map_err(StorageError::io("cannot start the log's writer thread"))
}

fn run(shared: &Shared) {
    let mut has_freed_pages = true;
    while let Some(batch) = shared.next_batch() {
        let flushed_before = *shared.flushed_index.borrow();

        let timed_commit = || {
            shared.commit_timer.time(|| {
                let outcome = commit(shared, &batch, flushed_before)?;
                has_freed_pages |= batch
                    .iter()
                    .any(|queued| matches!(queued.operation, Operation::PurgeUpto { .. }));
                if has_freed_pages && outcome.purge_further.is_none() {
                    has_freed_pages = !shrink_on_full_disk(shared)?;
                }
                Ok(outcome)
            })
        };
        // redb may panic if its file is modified externally. Treat that as a failed commit.
        let committed = catch_unwind(AssertUnwindSafe(timed_commit))
            .unwrap_or_else(|_| Err(StorageError::Engine("panicked during a commit".to_owned())));

        match committed {
            Ok(outcome) => acknowledge(shared, batch, outcome),
            Err(error) => return fail(shared, batch, &error),
        }
    }
}

/// Publishes the effects of a committed batch, notifies its callers, and queues the rest of a partial purge.
fn acknowledge(shared: &Shared, batch: Vec<Queued>, outcome: Outcome) {
    let sequence = batch.last().map_or(0, |queued| queued.sequence);
    let bytes = batch.iter().map(|queued| queued.bytes).sum();

    // Publish the vote before notifying callers. Linearizable reads require a vote to be visible
    // by the time any node can rely on it.
    shared.batch_flushed(sequence, bytes, outcome.vote);
    shared.flushed_index.send_replace(outcome.flushed_index);

    for waiter in batch.into_iter().filter_map(waiter_of) {
        waiter.send(Ok(()));
    }

    if let Some(mark) = outcome.purge_further {
        shared.purge_further(mark);
    }
}

/// Gives the file's free pages back to the reserve, if the disk is full and few entries have to be moved. redb
/// alone releases only those at the end of the file. Returns whether the file was compacted.
fn shrink_on_full_disk(shared: &Shared) -> Result<bool, StorageError> {
    let is_long = shared.stored_bytes.load(Ordering::Relaxed) >= LONG_LOG_BYTES_MIN;
    if is_long || shared.reserve.writable() == Writable::Everything {
        return Ok(false);
    }
    let compacted = shared
        .database
        .write()
        .unwrap_or_else(PoisonError::into_inner)
        .compact(CompactionMode::Balanced);
    if let Err(CompactionError::TransactionInProgress) = compacted {
        return Ok(false);
    }
    compacted.map_err(StorageError::engine)?;
    shared.reserve.refill();
    Ok(true)
}

/// The effects of a commit on the in-memory state.
struct Outcome {
    vote: Option<Bytes>,
    flushed_index: Option<u64>,
    purge_further: Option<LogMark>,
}

/// Writes a batch as one transaction and syncs it.
fn commit(shared: &Shared, batch: &[Queued], flushed_index: Option<u64>) -> Result<Outcome, StorageError> {
    let transaction = shared.database().begin_write().map_err(StorageError::engine)?;
    let outcome = write_batch(shared, &transaction, batch, flushed_index)?;
    transaction.commit().map_err(StorageError::engine)?;
    Ok(outcome)
}

/// Applies the operations of a batch to the tables, in order.
fn write_batch(
    shared: &Shared,
    transaction: &WriteTransaction,
    batch: &[Queued],
    mut flushed_index: Option<u64>,
) -> Result<Outcome, StorageError> {
    let mut entries = transaction.open_table(ENTRIES).map_err(StorageError::engine)?;
    let mut rows = transaction.open_table(ROWS).map_err(StorageError::engine)?;
    let cipher = &shared.cipher;
    let discard = |_: u64, value: &[u8]| {
        shared
            .stored_bytes
            .fetch_sub(value.len() as u64, Ordering::Relaxed);
        false
    };

    let mut vote = None;
    let mut purge_further = None;
    for queued in batch {
        match &queued.operation {
            Operation::Append { records, .. } => {
                for record in records {
                    let value = table::encrypt_entry(cipher, record);
                    entries
                        .insert(record.index, value.as_slice())
                        .map_err(StorageError::engine)?;
                    shared
                        .stored_bytes
                        .fetch_add(value.len() as u64, Ordering::Relaxed);
                    flushed_index = Some(record.index);
                }
            }
            Operation::SaveVote { vote: saved, .. } => {
                put(&mut rows, cipher, ROW_VOTE, Some(saved))?;
                vote = Some(saved.clone());
            }
            Operation::TruncateAfter { keep_index, .. } => {
                let from = keep_index.map_or(0, |index| index + 1);
                entries.retain_in(from.., discard).map_err(StorageError::engine)?;
                flushed_index = flushed_index.min(*keep_index);
            }
            Operation::PurgeUpto { mark } => {
                let step = purge_step(&entries, cipher, mark)?;
                entries
                    .retain_in(..=step.index, discard)
                    .map_err(StorageError::engine)?;
                put(&mut rows, cipher, ROW_PURGED, Some(&step.encode()))?;
                flushed_index = flushed_index.max(Some(step.index));
                purge_further = (step.index < mark.index).then(|| mark.clone());
            }
            Operation::SaveCommitted { committed } => {
                put(&mut rows, cipher, ROW_COMMITTED, committed.as_ref())?;
            }
            Operation::PutRow { name, value, .. } => put(&mut rows, cipher, name, value.as_ref())?,
            Operation::Flush { .. } => {}
        }
    }

    Ok(Outcome {
        vote,
        flushed_index,
        purge_further,
    })
}

/// Returns how far this commit purges towards `mark`.
///
/// Each step also stores its purge point, so a crash between steps leaves a consistent log. A purge beyond
/// the last entry is done in one step, because new entries must follow it without a gap.
fn purge_step(
    entries: &Table<'_, u64, &'static [u8]>,
    cipher: &StorageCipher,
    mark: &LogMark,
) -> Result<LogMark, StorageError> {
    let first = entries.first().map_err(StorageError::engine)?;
    let last = entries.last().map_err(StorageError::engine)?;
    let (Some((first, _)), Some((last, _))) = (first, last) else {
        return Ok(mark.clone());
    };
    let step = first.value().saturating_add(PURGE_STEP_ENTRIES - 1);
    if step >= mark.index || last.value() < mark.index {
        return Ok(mark.clone());
    }
    match entries.get(step).map_err(StorageError::engine)? {
        Some(value) => Ok(table::decrypt_entry(cipher, step, value.value())?.mark()),
        None => Ok(mark.clone()),
    }
}

fn put(
    rows: &mut Table<'_, &'static str, &'static [u8]>,
    cipher: &StorageCipher,
    name: &str,
    value: Option<&Bytes>,
) -> Result<(), StorageError> {
    match value {
        Some(value) => {
            let ciphertext = table::encrypt_row(cipher, name, value);
            rows.insert(name, ciphertext.as_slice())
                .map_err(StorageError::engine)?;
        }
        None => {
            rows.remove(name).map_err(StorageError::engine)?;
        }
    }
    Ok(())
}

/// The callback of a caller that waits for an operation.
enum Waiter {
    Callback(FlushCallback),
    Done(Done),
}

impl Waiter {
    fn send(self, result: Result<(), &str>) {
        match self {
            Self::Callback(callback) => {
                callback(
                    result.map_err(|reason| io::Error::other(StorageError::Poisoned(reason.to_owned()))),
                );
            }
            Self::Done(done) => done(result.map_err(|reason| StorageError::Poisoned(reason.to_owned()))),
        }
    }
}

fn waiter_of(queued: Queued) -> Option<Waiter> {
    match queued.operation {
        Operation::Append { callback, .. } => Some(Waiter::Callback(callback)),
        Operation::SaveVote { done, .. }
        | Operation::TruncateAfter { done, .. }
        | Operation::PutRow { done, .. }
        | Operation::Flush { done } => Some(Waiter::Done(done)),
        Operation::PurgeUpto { .. } | Operation::SaveCommitted { .. } => None,
    }
}

/// Poisons the store and fails all waiting operations. The fatal hook runs first, so in production the
/// process exits before any caller is notified.
fn fail(shared: &Shared, batch: Vec<Queued>, error: &StorageError) {
    let reason = error.to_string();
    let waiting = shared.poison(&reason);
    (shared.options.fatal)(error);
    let waiters = batch.into_iter().chain(waiting).filter_map(waiter_of);
    waiters.for_each(|waiter| waiter.send(Err(&reason)));
}
