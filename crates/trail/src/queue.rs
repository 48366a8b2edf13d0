//! The records that wait for the writer.
//!
//! A sync costs more than dozens of records, so records that are ready at the same time should share one. The
//! first record of a group therefore does not wake the writer until its caller releases the group.

use crate::{Entry, Record, WriteError};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// The queue rejects the records of calls once it has this many records or bytes.
const WAITING_RECORDS_MAX: usize = 65_536;
const WAITING_BYTES_MAX: usize = 64 << 20;

/// Outcomes and the trail's own entries are accepted up to this multiple of those limits, because they cannot be
/// repeated like a call.
const RESERVE_FACTOR: usize = 2;

/// A group ends with the first write that reaches this size.
const GROUP_BYTES: usize = 4 << 20;

/// The channel of a call that waits for its records.
pub(crate) type Completion = oneshot::Sender<Result<(), WriteError>>;

/// A waiting entry.
pub(crate) struct Job {
    pub(crate) entry: Entry,
    /// Set in the last entry of each write. A group never ends within a write.
    pub(crate) done: Option<Completion>,
}

#[derive(Default)]
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    released: Condvar,
}

#[derive(Default)]
struct Waiting {
    jobs: Vec<Job>,
    bytes: usize,
    is_released: bool,
    is_closed: bool,
}

/// Releases a group to the writer when it is dropped, so that a cancelled call cannot hold up the others.
pub(crate) struct Gathering<'a>(&'a Queue);

impl Drop for Gathering<'_> {
    fn drop(&mut self) {
        let mut waiting = self.0.lock();
        waiting.is_released = !waiting.jobs.is_empty();
        drop(waiting);
        self.0.released.notify_one();
    }
}

impl Queue {
    /// Adds entries that are written together or not at all. Returns a [`Gathering`] if they begin a group.
    pub(crate) fn push(
        &self,
        entries: impl IntoIterator<Item = Entry>,
        done: Completion,
    ) -> Result<Option<Gathering<'_>>, WriteError> {
        let mut entries = entries.into_iter().peekable();
        let factor = match entries.peek().map(|first| &first.record) {
            Some(Record::Intent(_) | Record::Plain) => 1,
            Some(_) => RESERVE_FACTOR,
            None => {
                drop(done.send(Ok(())));
                return Ok(None);
            }
        };

        let mut waiting = self.lock();
        if waiting.is_closed {
            return Err(WriteError::Closed);
        }
        let is_full =
            waiting.jobs.len() >= factor * WAITING_RECORDS_MAX || waiting.bytes >= factor * WAITING_BYTES_MAX;
        if is_full {
            return Err(WriteError::Overloaded);
        }

        let begins_group = waiting.jobs.is_empty();
        for entry in entries {
            waiting.bytes += entry.json.len();
            waiting.jobs.push(Job { entry, done: None });
        }
        if let Some(last) = waiting.jobs.last_mut() {
            last.done = Some(done);
        }
        drop(waiting);

        Ok(begins_group.then(|| Gathering(self)))
    }

    /// Writes notes or copies with one sync, and blocks the thread until they are durable.
    pub(crate) fn write_blocking(&self, entries: Vec<Entry>) -> Result<(), WriteError> {
        let (done, written) = oneshot::channel();
        drop(self.push(entries, done)?);
        written.blocking_recv().unwrap_or(Err(WriteError::Closed))
    }

    /// Waits until a group is released, and removes it. After `patience`, the group may be empty. Returns
    /// `None` once the queue is closed and empty.
    pub(crate) fn take(&self, patience: Duration) -> Option<Vec<Job>> {
        let is_idle = |waiting: &mut Waiting| !waiting.is_released && !waiting.is_closed;
        let waited = self.released.wait_timeout_while(self.lock(), patience, is_idle);
        let (mut waiting, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if waiting.is_closed && waiting.jobs.is_empty() {
            return None;
        }

        let mut bytes = 0;
        let mut length = 0;
        for job in &waiting.jobs {
            bytes += job.entry.json.len();
            length += 1;
            // Only a call's last job has `done`, so a group never splits a call's records.
            if bytes >= GROUP_BYTES && job.done.is_some() {
                break;
            }
        }

        let group = waiting.jobs.drain(..length).collect();
        waiting.bytes -= bytes;
        waiting.is_released = !waiting.jobs.is_empty();
        Some(group)
    }

    /// Rejects all further entries. The writer stops when it has written those that are waiting.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.released.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    fn entry(bytes: usize, record: Record) -> Entry {
        Entry {
            json: vec![0; bytes],
            terms: Vec::new(),
            record,
        }
    }

    fn push(queue: &Queue, entries: Vec<Entry>) -> Result<Option<Gathering<'_>>, WriteError> {
        queue.push(entries, oneshot::channel().0)
    }

    #[test]
    fn first_write_of_a_group_releases_all_of_it() {
        let queue = Queue::default();
        let gathering = push(&queue, vec![entry(1, Record::Plain)]).unwrap();
        assert!(push(&queue, vec![entry(1, Record::Plain)]).unwrap().is_none());
        assert!(!queue.lock().is_released);
        drop(gathering);
        assert!(queue.lock().is_released);
        assert_eq!(queue.take(LONG).unwrap().len(), 2);
        assert!(push(&queue, Vec::new()).unwrap().is_none());
        assert!(queue.take(Duration::ZERO).unwrap().is_empty());
    }

    #[test]
    fn large_write_is_not_split_between_groups() {
        let queue = Queue::default();
        push(&queue, vec![entry(GROUP_BYTES, Record::Plain); 3]).unwrap();
        push(&queue, vec![entry(1, Record::Plain)]).unwrap();
        assert_eq!(queue.take(LONG).unwrap().len(), 3);
        assert_eq!(queue.take(LONG).unwrap().len(), 1);
        assert_eq!(queue.lock().bytes, 0);
    }

    #[test]
    fn full_queue_rejects_calls_but_has_a_reserve_for_outcomes() {
        for (records, bytes) in [(WAITING_RECORDS_MAX, 1), (1, WAITING_BYTES_MAX)] {
            let queue = Queue::default();
            push(&queue, vec![entry(bytes, Record::Plain); records]).unwrap();
            for record in [Record::Plain, Record::Intent("a".into())] {
                let rejected = push(&queue, vec![entry(1, record)]).err();
                assert_eq!(rejected, Some(WriteError::Overloaded));
            }
            let outcome = |bytes| entry(bytes, Record::Outcome("b".into()));
            assert!(push(&queue, vec![outcome(bytes); records]).is_ok());
            assert_eq!(push(&queue, vec![outcome(1)]).err(), Some(WriteError::Overloaded));
        }
    }

    #[test]
    fn closed_queue_is_drained_and_rejects_new_writes() {
        let queue = Queue::default();
        let _gathering = push(&queue, vec![entry(1, Record::Plain)]).unwrap();
        queue.close();
        let rejected = push(&queue, vec![entry(1, Record::Note)]).err();
        assert_eq!(rejected, Some(WriteError::Closed));
        assert_eq!(queue.take(LONG).unwrap().len(), 1);
        assert!(queue.take(LONG).is_none());
    }
}
