//! What is done to segments that get no more lines: their index is kept, they are compressed, and removed when they are old.

use crate::index::Index;
use crate::store::{Closed, index_path, keep_index, packed_path, raw_path, read_at, read_index, write_whole};
use crate::trail::Shared;
use crate::writer::{Job, Message};
use crate::{Entry, Note, Options};
use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Duration;
use tokio::sync::oneshot;

/// How often there is something to do.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a closed segment stays as it is, so that whoever follows it comes to its end.
const FOLLOWED_FOR: Duration = Duration::from_secs(600);

/// Closed segments that stay so long at most.
const FOLLOWED_MAX: usize = 4;

pub(crate) struct Keeper {
    shared: Arc<Shared>,
    options: Options,
    messages: Sender<Message>,
}

impl Keeper {
    pub(crate) const fn new(shared: Arc<Shared>, options: Options, messages: Sender<Message>) -> Self {
        Self {
            shared,
            options,
            messages,
        }
    }

    /// Keeps segments until the writer ends.
    pub(crate) fn run(self, closed: &Receiver<Index>) {
        (self.options.give_way)();
        let mut missing = Vec::new();
        loop {
            match closed.recv_timeout(LOOK_INTERVAL) {
                Ok(index) => keep_index(&self.options.folder, &index),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.look_for_missing(&mut missing);
            if let Err(error) = self.keep(closed) {
                tracing::warn!(%error, "old files of the audit trail stay as they are");
            }
        }
    }

    /// Files that somebody has deleted would hold up all behind them. The trail does not excuse them, so that `verify` names their lines.
    fn look_for_missing(&self, missing: &mut Vec<Closed>) {
        let is_gone = |closed: &Closed| {
            let paths = [raw_path, packed_path].map(|path| path(&self.options.folder, closed.first));
            paths.iter().all(|path| matches!(path.try_exists(), Ok(false)))
        };
        let store = &self.shared.store;
        for back in missing.extract_if(.., |closed| !is_gone(closed)) {
            store.change_closed().insert(back.first, back);
        }
        let all: Vec<Closed> = store.closed().values().cloned().collect();
        for gone in all.into_iter().filter(is_gone) {
            tracing::error!(first = gone.first, "a file of the audit trail is gone");
            missing.extend(store.change_closed().remove(&gone.first));
        }
    }

    /// On a busy node segments end faster than they are compressed, and nothing else may wait for that.
    fn keep(&self, closed: &Receiver<Index>) -> io::Result<()> {
        loop {
            closed
                .try_iter()
                .for_each(|index| keep_index(&self.options.folder, &index));
            let before = self.shared.store.disk_bytes();
            let packed = self.pack_oldest();
            // Nothing is removed while compressing makes room faster than calls take it.
            if self.shared.store.disk_bytes() >= before || !matches!(packed, Ok(true)) {
                while self.remove_oldest()? {}
            }
            if !packed? {
                return Ok(());
            }
        }
    }

    /// Compresses the oldest segment that nobody follows any more, if there is one.
    fn pack_oldest(&self) -> io::Result<bool> {
        let due = {
            let closed = self.shared.store.closed();
            let raw: Vec<_> = closed.values().filter(|closed| !closed.is_packed).collect();
            let too_many = raw.len() > FOLLOWED_MAX;
            let is_due =
                |closed: Option<std::time::Instant>| closed.is_none_or(|at| at.elapsed() >= FOLLOWED_FOR);
            raw.first()
                .filter(|oldest| too_many || is_due(oldest.closed))
                .map(|oldest| oldest.first)
        };
        let Some(first) = due else { return Ok(false) };
        let folder = &self.options.folder;
        let raw = raw_path(folder, first);
        let length = u32::try_from(raw.metadata()?.len()).unwrap_or(u32::MAX);
        let mut index = read_index(folder, first, false)?;
        let mut packed = Vec::new();
        for block in 0..index.blocks.len() {
            let end = index.end_of(block);
            let Some(found) = index.blocks.get_mut(block) else {
                continue;
            };
            found.packed_start = u32::try_from(packed.len()).map_err(io::Error::other)?;
            // What is cut off is for `verify` to name.
            let text = read_at(&raw, found.start, end.min(length))?;
            let mut encoder = lz4_flex::frame::FrameEncoder::new(&mut packed);
            encoder.write_all(&text)?;
            encoder.finish().map_err(io::Error::other)?;
        }
        index.packed_bytes = u32::try_from(packed.len()).map_err(io::Error::other)?;
        let encoded = index.encode();
        write_whole(&packed_path(folder, first), &packed)?;
        write_whole(&index_path(folder, first), &encoded)?;
        if let Some(closed) = self.shared.store.change_closed().get_mut(&first) {
            closed.is_packed = true;
            closed.disk_bytes = (packed.len() + encoded.len()) as u64;
        }
        fs::remove_file(raw)?;
        Ok(true)
    }

    /// Removes the oldest segment if it is too old, or if all take too much room. The trail says so before.
    fn remove_oldest(&self) -> io::Result<bool> {
        let now = (self.options.agreed_time)();
        // One of which nothing can be read is as old as the next.
        let latest_ms = self
            .shared
            .store
            .closed()
            .values()
            .map(|closed| closed.latest_ms)
            .find(|ms| *ms > 0);
        let is_old = now
            .zip(latest_ms)
            .is_some_and(|(now, ms)| now.saturating_sub(ms) > self.options.keep_ms);
        let is_full = self.shared.store.disk_bytes() > self.options.bytes_max;
        let oldest = self.shared.store.closed().values().next().cloned();
        let oldest = oldest.filter(|_| is_full || is_old);
        let Some(oldest) = oldest else { return Ok(false) };
        let folder = &self.options.folder;
        let note = Note::LinesRemoved {
            through: oldest.next - 1,
            digest: read_index(folder, oldest.first, oldest.is_packed)?.last,
        };
        if !self.note(&note) {
            return Ok(false);
        }
        tracing::info!(
            through = oldest.next - 1,
            "old lines of the audit trail are removed"
        );
        self.shared.store.change_closed().remove(&oldest.first);
        if !is_old {
            self.shared.standing().removed_early += oldest.next - oldest.first;
        }
        let paths: [PathBuf; 3] = [
            index_path(folder, oldest.first),
            packed_path(folder, oldest.first),
            raw_path(folder, oldest.first),
        ];
        for path in paths {
            match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(true)
    }

    /// Whether a note is on the disk.
    fn note(&self, note: &Note) -> bool {
        let (done, written) = oneshot::channel();
        let entry = Entry::note(note, &self.options.region);
        let job = Job {
            entry,
            done: Some(done),
        };
        self.shared
            .waiting
            .fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        self.messages.send(Message::Write(job)).is_ok()
            && written.blocking_recv().is_ok_and(|written| written.is_ok())
    }
}
