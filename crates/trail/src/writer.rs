//! The single writer of a trail. It chains all waiting records, writes them together and syncs once.

use crate::damage::{Damage, FileId};
use crate::index::Index;
use crate::journal::{Frame, Journal};
use crate::line::LineWriter;
use crate::opening::Tail;
use crate::queue::{Completion, Job};
use crate::store::{ClosedSegment, create_folder, raw_path, read_index, sync_folder_of};
use crate::trail::Shared;
use crate::{Digest, Entry, Link, Note, Options, Record, WriteError};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::time::Duration;

/// How often an idle writer retries a disk that has failed, syncs its segment, and checks that the file is
/// intact. A busy one checks before each write.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The most outcomes that are kept for a retry after a disk error. Few are expected, because a change needs a
/// durable intent before it starts.
const RETRIED_OUTCOMES_MAX: usize = 10_000;

/// The longest time for which a segment stays active, in milliseconds. Retention deletes only whole segments.
const SEGMENT_MS_MAX: u64 = 24 * 3_600 * 1_000;

/// A line with its position in the chain.
struct Placed {
    sequence: u64,
    digest: Digest,
    bytes: u32,
}

pub(crate) struct Writer {
    shared: Arc<Shared>,
    options: Options,
    file: Option<File>,
    /// The durable length of the active segment.
    written: u64,
    /// The time of the active segment's earliest line, or 0. The index would search all its blocks for it.
    earliest_ms: u64,
    next: u64,
    last: Digest,
    /// The sequence numbers of intents without an outcome, by `eventID`.
    open: BTreeMap<String, u64>,
    /// Entries to write before any new record.
    first: Vec<Entry>,
    closed: Sender<Index>,
    buffer: Vec<u8>,
    journal: Journal,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, options: Options, tail: Tail, closed: Sender<Index>) -> Self {
        let written = u64::from(shared.store.active().bytes);
        let earliest_ms = shared.store.active().earliest_ms();
        Self {
            shared,
            journal: Journal::new(&options),
            options,
            written,
            earliest_ms,
            file: tail.file,
            next: tail.next,
            last: tail.last,
            open: BTreeMap::new(),
            first: tail.first,
            closed,
            buffer: Vec::new(),
        }
    }

    /// Writes until the queue is closed and empty.
    pub(crate) fn run(mut self) {
        while let Some(jobs) = self.shared.queue.take(self.patience()) {
            self.close_if_damaged();
            if !jobs.is_empty() || !self.first.is_empty() {
                self.write(jobs);
                continue;
            }
            if let Err(error) = self.flush() {
                self.record_failure(&error);
            }
            (self.options.release_memory)();
        }
        self.close_if_damaged();
        match self.flush() {
            Ok(()) => self.journal.discard(),
            Err(error) => tracing::warn!(%error, "cannot sync the audit trail; its journal is kept"),
        }
    }

    /// Returns how long to wait for records. The writer's own entries wait only after a failure.
    fn patience(&self) -> Duration {
        if self.first.is_empty() || self.shared.status().problem.is_some() {
            IDLE_INTERVAL
        } else {
            Duration::ZERO
        }
    }

    fn write(&mut self, jobs: Vec<Job>) {
        let outcome = self.begin_segment_if_due().and_then(|()| self.append(&jobs));
        let outcome = outcome.map_err(|error| WriteError::Disk(self.record_failure(&error)));
        let mut calls = Vec::with_capacity(jobs.len());
        for Job { entry, done } in jobs {
            match done {
                // The maintenance thread waits for notes and copies, and must be woken even after the runtime
                // has stopped.
                Some(done) if matches!(entry.record, Record::Note | Record::Copy) => {
                    drop(done.send(outcome.clone()))
                }
                done => calls.extend(done),
            }
            // The change may have taken effect, so its outcome is written when the disk recovers.
            let must_retry = outcome.is_err() && matches!(entry.record, Record::Outcome(_));
            if must_retry && self.first.len() < RETRIED_OUTCOMES_MAX {
                self.first.push(entry);
            }
        }
        self.wake(calls, outcome);
    }

    /// Wakes the calls of a group. Several are woken from one task, where a wake-up needs no system call.
    fn wake(&self, calls: Vec<Completion>, outcome: Result<(), WriteError>) {
        let are_several = calls.len() > 1;
        let wake_all = move || {
            calls
                .into_iter()
                .for_each(|call| drop(call.send(outcome.clone())))
        };
        if are_several {
            drop(self.options.runtime.spawn(async move { wake_all() }));
        } else {
            wake_all();
        }
    }

    /// Makes all lines durable in the active segment itself.
    fn flush(&mut self) -> io::Result<()> {
        match &self.file {
            Some(file) => self.journal.flush(file, self.written),
            None => Ok(()),
        }
    }

    /// Closes the segment if another process has deleted, replaced or truncated its file. The next write then
    /// begins a new segment, which continues the chain and records the gap.
    fn close_if_damaged(&mut self) {
        let Some(file) = &self.file else { return };
        let store = &self.shared.store;
        let folder = &self.options.folder;
        let first = store.active().first;
        let path = raw_path(folder, first);

        let (Ok(mut expected), Ok(found)) = (FileId::of(file), FileId::at(&path)) else {
            return;
        };
        // A failed write may have left bytes that could not be cut off.
        if expected.bytes < self.written || self.shared.status().problem.is_none() {
            expected.bytes = self.written;
        }
        let Some(damage) = expected.damage(found) else {
            return;
        };

        let from = match damage {
            Damage::Truncated => read_index(folder, first, false).map_or(first, |left| left.next()),
            Damage::Deleted | Damage::Replaced => first,
        };
        let note = damage.report(&self.shared, &path, from..self.next);
        self.first.push(Entry::note(&note, &self.options.region));

        if let Err(error) = self.options.disk.sync(file) {
            tracing::warn!(%error, "cannot sync the remains of a damaged audit trail file");
        }
        self.journal.discard();
        self.file = None;
        // Its index no longer describes the file, and is rebuilt from what is left.
        self.close_segment();
    }

    /// Logs a write failure once, and queues a note that records it when writing resumes. Returns its reason.
    fn record_failure(&mut self, error: &io::Error) -> String {
        let reason = format!("{}: {error}", self.options.folder.display());
        if self.shared.status().problem.replace(reason.clone()).is_none() {
            tracing::error!(%reason, "the audit trail cannot be written: this node rejects all calls until it can");
            let note = Note::WritingResumed {
                reason: reason.clone(),
            };
            self.first.push(Entry::note(&note, &self.options.region));
        }
        reason
    }

    /// Appends the entries in `first` and then the jobs, all or nothing.
    fn append(&mut self, jobs: &[Job]) -> io::Result<()> {
        let Some(file) = &self.file else {
            return Err(io::ErrorKind::NotFound.into());
        };

        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.clear();
        let ms = (self.options.clock)();
        let mut lines = LineWriter::new(Link {
            node: self.options.node,
            sequence: self.next,
            ms,
            previous: self.last,
        });
        let mut placed = Vec::with_capacity(self.first.len() + jobs.len());
        for entry in entries(&self.first, jobs) {
            let start = buffer.len();
            let sequence = lines.next.sequence;
            let digest = lines.write(&mut buffer, &entry.json);
            let bytes = u32::try_from(buffer.len() - start).unwrap_or(u32::MAX);
            placed.push(Placed {
                sequence,
                digest,
                bytes,
            });
        }

        let frame = Frame {
            segment: self.shared.store.active().first,
            offset: self.written,
            lines: &buffer,
        };
        if self.shared.uses_journal.load(Ordering::Relaxed) {
            self.journal.create_for(frame.segment);
        }
        if let Err(error) = self.journal.append(file, frame) {
            // The partial write was never acknowledged. If truncation fails, the next attempt overwrites it.
            if let Err(error) = file.set_len(self.written) {
                tracing::warn!(%error, "cannot truncate the audit trail after a failed write");
            }
            return Err(error);
        }

        if self.written == 0 || ms < self.earliest_ms {
            self.earliest_ms = ms;
        }
        self.written += buffer.len() as u64;
        self.next = lines.next.sequence;
        self.last = lines.next.previous;

        let head = self.index_lines(jobs, &placed, ms);
        self.first.clear();
        self.buffer = buffer;
        self.record_success(head);
        Ok(())
    }

    /// Adds the lines just written to the active index, and tracks their intents. Returns the sequence number
    /// and digest of the last one that is not a note.
    fn index_lines(&mut self, jobs: &[Job], placed: &[Placed], ms: u64) -> Option<(u64, Digest)> {
        let mut active = self.shared.store.change_active();
        let mut head = None;
        for (entry, placed) in entries(&self.first, jobs).zip(placed) {
            active.add(placed.bytes, ms, placed.digest, &entry.terms);
            match &entry.record {
                Record::Intent(id) => drop(self.open.insert(id.clone(), placed.sequence)),
                Record::Outcome(id) => drop(self.open.remove(id)),
                Record::Plain | Record::Copy => {}
                Record::Note => continue,
            }
            head = Some((placed.sequence, placed.digest));
        }
        head
    }

    /// Publishes the head to sign, and clears the problem of an earlier write.
    fn record_success(&self, head: Option<(u64, Digest)>) {
        let mut status = self.shared.status();
        // An idle node signs too, because its checkpoints record the heads of other nodes.
        status.head = head.or(status.head).or(Some((self.next - 1, self.last)));

        let earlier_problem = status.problem.take();
        if earlier_problem.is_some() {
            tracing::info!("the audit trail can be written again");
        }
    }

    /// Starts a new segment if there is none, or if the active one has reached its size or age limit.
    fn begin_segment_if_due(&mut self) -> io::Result<()> {
        let ms = (self.options.clock)();
        let is_old = ms.saturating_sub(self.earliest_ms) > SEGMENT_MS_MAX && self.earliest_ms > 0;
        let is_due = self.written >= u64::from(self.options.segment_bytes) || is_old;
        if self.file.is_some() && !is_due {
            return Ok(());
        }
        match self.begin_segment() {
            // The current segment can still be written.
            Err(error) if self.file.is_some() => {
                tracing::warn!(%error, "cannot start a new audit trail file; appending to the current one");
                Ok(())
            }
            begun => begun,
        }
    }

    /// Replaces the active segment with an empty one, and returns the index of the closed one.
    fn close_segment(&self) -> Index {
        let mut active = self.shared.store.change_active();
        let before = std::mem::replace(&mut *active, Index::new(self.next));
        // List the closed segment before the lock is released, so that readers never miss its lines.
        if before.next() > before.first {
            let closed = ClosedSegment::of(&before, &self.options.folder);
            self.shared.store.change_closed().insert(before.first, closed);
        }
        before
    }

    fn begin_segment(&mut self) -> io::Result<()> {
        self.flush()?;

        create_folder(&self.options.folder)?;
        let path = raw_path(&self.options.folder, self.next);
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path)?;
        sync_folder_of(&path)?;

        let begun = Note::SegmentBegun {
            open: self.open.values().copied().collect(),
        };
        self.first.insert(0, Entry::note(&begun, &self.options.region));

        let before = self.close_segment();
        // From now on, sign a line of the new segment, which retention deletes last.
        self.shared.status().head = None;
        self.file = Some(file);
        self.written = 0;
        self.earliest_ms = 0;

        let has_lines = before.next() > before.first;
        if has_lines {
            let sent = self.closed.send(before);
            if sent.is_err() {
                tracing::error!("the audit trail's maintenance thread has stopped");
            }
        }
        Ok(())
    }
}

impl Drop for Writer {
    /// Fails the waiting and future calls if the writer has panicked.
    fn drop(&mut self) {
        self.shared.queue.close();
        while self.shared.queue.take(Duration::ZERO).is_some() {}
    }
}

/// Returns the entries of one write, in the order of their lines.
fn entries<'e>(first: &'e [Entry], jobs: &'e [Job]) -> impl Iterator<Item = &'e Entry> {
    first.iter().chain(jobs.iter().map(|job| &job.entry))
}
