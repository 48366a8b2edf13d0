//! Maintains closed segments: saves their index, compresses them, and deletes them when retention expires.

use crate::changes::Evicted;
use crate::damage::FileId;
use crate::index::Index;
use crate::store::{
    ClosedSegment, compressed_path, index_path, raw_path, read_index, rebuild_compressed_index, save_index,
    write_atomically,
};
use crate::trail::Shared;
use crate::{Entry, Head, Note, Options, changes_of};
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// How often maintenance runs when no segment is closed.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);

/// How long a closed segment stays uncompressed, so that log shippers can read it to the end.
const UNCOMPRESSED_DURATION: Duration = Duration::from_secs(600);

/// The most closed segments that stay uncompressed.
const UNCOMPRESSED_SEGMENTS_MAX: usize = 4;

/// How many compressed segments, and how many missing ones, are checked for damage in one round. They take turns.
const CHECKED_SEGMENTS_MAX: usize = 256;

/// How many indexes are checked for missing terms in one round.
const CHECKED_INDEXES_MAX: usize = 16;

pub(crate) struct SegmentMaintenance {
    shared: Arc<Shared>,
    options: Options,
}

impl SegmentMaintenance {
    pub(crate) const fn new(shared: Arc<Shared>, options: Options) -> Self {
        Self { shared, options }
    }

    /// Maintains segments until the writer stops.
    pub(crate) fn run(self, closed: &Receiver<Index>) {
        (self.options.lower_priority)();
        let mut checks = Checks::default();
        let mut unchecked_index = 0;
        loop {
            match closed.recv_timeout(MAINTENANCE_INTERVAL) {
                Ok(index) => save_index(&self.options.folder, &index),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.detect_damage(&mut checks);
            if let Err(error) = self.maintain(closed) {
                tracing::warn!(%error, "cannot compress or delete old audit trail files");
            }
            if let Err(error) = self.update_index(&mut unchecked_index) {
                tracing::warn!(%error, "cannot update an audit trail index");
            }
            (self.options.release_memory)();
        }
    }

    /// Rebuilds the next index from the segment `unchecked` on that lacks terms, because an earlier release wrote it.
    /// Until then, a search for such a term reads the whole segment.
    fn update_index(&self, unchecked: &mut u64) -> io::Result<()> {
        let folder = &self.options.folder;
        // Each round reads only a few indexes, so that it does not delay a shutdown.
        for _ in 0..CHECKED_INDEXES_MAX {
            let first = match self.shared.store.closed().range(*unchecked..).next() {
                Some((first, segment)) if segment.is_compressed => *first,
                _ => break,
            };
            *unchecked = first + 1;
            if !read_index(folder, first, true)?.has_caller_terms {
                return rebuild_compressed_index(folder, first).map(drop);
            }
        }
        Ok(())
    }

    /// Records files that another process has deleted, replaced or truncated. Deleted ones are unlisted until
    /// they come back, because they would hold up the removal of all later ones.
    fn detect_damage(&self, checks: &mut Checks) {
        let store = &self.shared.store;
        let folder = &self.options.folder;

        let count = checks.missing.len().min(CHECKED_SEGMENTS_MAX);
        for closed in checks.missing.drain(..count).collect::<Vec<_>>() {
            if closed.path(folder).exists() {
                store.change_closed().insert(closed.first, closed);
            } else {
                checks.missing.push_back(closed);
            }
        }

        let due = checks.take_due(&store.closed());
        for closed in due.into_values() {
            let path = closed.path(folder);
            let Ok(file) = FileId::at(&path) else { continue };
            if let Some(damage) = closed.file.and_then(|known| known.damage(file)) {
                self.note(&damage.report(&self.shared, &path, closed.first..closed.next));
            }

            let closed = ClosedSegment { file, ..closed };
            match file {
                Some(_) => drop(store.change_closed().insert(closed.first, closed)),
                None => {
                    store.change_closed().remove(&closed.first);
                    checks.missing.push_back(closed);
                }
            }
        }
    }

    /// Compresses and deletes segments until none is due. A busy node closes segments faster than they are
    /// compressed, so indexes are saved and old segments deleted between compressions.
    fn maintain(&self, closed: &Receiver<Index>) -> io::Result<()> {
        loop {
            closed
                .try_iter()
                .for_each(|index| save_index(&self.options.folder, &index));
            let before = self.shared.store.disk_bytes();
            let packed = self.compress_oldest();
            // Delete nothing while compression frees space faster than new records use it.
            if self.shared.store.disk_bytes() >= before || !matches!(packed, Ok(true)) {
                while self.remove_oldest()? {}
            }
            if !packed? {
                return Ok(());
            }
        }
    }

    /// Compresses the oldest uncompressed segment if it is due. Returns whether it was.
    fn compress_oldest(&self) -> io::Result<bool> {
        let due = {
            let closed = self.shared.store.closed();
            let raw: Vec<_> = closed.values().filter(|closed| !closed.is_compressed).collect();
            let too_many = raw.len() > UNCOMPRESSED_SEGMENTS_MAX;
            let is_due = |closed: Option<std::time::Instant>| {
                closed.is_none_or(|at| at.elapsed() >= UNCOMPRESSED_DURATION)
            };
            raw.first()
                .filter(|oldest| too_many || is_due(oldest.closed))
                .map(|oldest| oldest.first)
        };
        let Some(first) = due else { return Ok(false) };

        let folder = &self.options.folder;
        let packed = compress(folder, first)?;
        if let Some(closed) = self.shared.store.change_closed().get_mut(&first) {
            closed.is_compressed = true;
            closed.disk_bytes = packed.disk_bytes;
            closed.file = packed.file;
        }

        fs::remove_file(raw_path(folder, first))?;
        Ok(true)
    }

    /// Deletes the oldest segment if it has expired or the trail exceeds its size limit. A note in the trail
    /// records the deletion first. Only the size limit deletes lines that wait for the archive.
    fn remove_oldest(&self) -> io::Result<bool> {
        let is_old = self.oldest_is_past_retention();
        let is_full = self.is_over_size_limit();
        let oldest = self.shared.store.closed().values().next().cloned();
        let Some(oldest) = oldest else { return Ok(false) };
        let unarchived = self.shared.archive.as_ref().map_or(0, |archive| {
            let waiting_from = archive.status().archived.saturating_add(1);
            oldest.next.saturating_sub(waiting_from.max(oldest.first))
        });
        let has_expired = is_old && unarchived == 0;
        if !is_full && !has_expired {
            return Ok(false);
        }

        if !is_old && self.shared.keeps_changes {
            self.copy_changes(&oldest)?;
        }

        let is_recorded = self.note(&self.removal_note(&oldest, unarchived)?);
        if !is_recorded {
            return Ok(false);
        }
        tracing::info!(through = oldest.next - 1, "deleted old audit records");
        if unarchived > 0
            && let Some(archive) = &self.shared.archive
        {
            tracing::error!(
                records = unarchived,
                "the audit trail is at its size limit, and has deleted records that were not archived"
            );
            archive.status().lost += unarchived;
        }

        self.shared.store.change_closed().remove(&oldest.first);
        if !is_old {
            self.shared.status().removed_early += oldest.next - oldest.first;
        }
        remove_files(&self.options.folder, oldest.first)?;
        Ok(true)
    }

    fn oldest_is_past_retention(&self) -> bool {
        let now = (self.options.agreed_time)();
        // An unreadable segment counts as being as old as the next one.
        let latest_ms = self
            .shared
            .store
            .closed()
            .values()
            .map(|closed| closed.latest_ms)
            .find(|ms| *ms > 0);
        now.zip(latest_ms)
            .is_some_and(|(now, ms)| now.saturating_sub(ms) > self.options.keep_ms)
    }

    fn is_over_size_limit(&self) -> bool {
        // The chain of changes enforces its own half of the limit.
        let of_changes = self
            .shared
            .changes
            .get()
            .map_or(0, |changes| changes.store().disk_bytes());
        let bytes = self.shared.store.disk_bytes() + of_changes.min(self.options.bytes_max / 2);
        bytes > self.options.bytes_max
    }

    /// Copies a segment's changes to the chain of changes, so that they outlive the segment.
    fn copy_changes(&self, segment: &ClosedSegment) -> io::Result<()> {
        let evicted = Evicted::read(&self.shared.store, segment)?;
        if !evicted.is_empty() {
            let changes = self
                .shared
                .open_changes(&self.options)
                .map_err(io::Error::other)?;
            evicted.write_to(changes, &self.options.region)?;
        }
        Ok(())
    }

    /// Builds the note that records the deletion of the oldest segment.
    fn removal_note(&self, oldest: &ClosedSegment, unarchived: u64) -> io::Result<Note> {
        let changes = self
            .shared
            .changes
            .get()
            .and_then(|changes| changes.status().head);
        Ok(Note::LinesRemoved {
            changes: changes.map(|(sequence, digest)| Head {
                region: self.options.region.clone(),
                node: changes_of(self.options.node),
                sequence,
                digest,
            }),
            through: oldest.next - 1,
            unarchived: (unarchived > 0).then_some(unarchived),
            digest: read_index(&self.options.folder, oldest.first, oldest.is_compressed)?.last,
        })
    }

    /// Writes a note, and returns whether it is durable.
    fn note(&self, note: &Note) -> bool {
        let entry = Entry::note(note, &self.options.region);
        self.shared.queue.write_blocking(vec![entry]).is_ok()
    }
}

/// The progress of the checks for damaged files.
#[derive(Default)]
struct Checks {
    /// The first line of the segment whose turn is next.
    next: u64,
    /// The deleted segments, in the order of their turns.
    missing: VecDeque<ClosedSegment>,
}

impl Checks {
    /// Returns the segments whose turn it is, and those that maintenance may be about to compress or delete. Damage to
    /// those would otherwise go unreported.
    fn take_due(&mut self, closed: &BTreeMap<u64, ClosedSegment>) -> BTreeMap<u64, ClosedSegment> {
        let mut turns = closed.range(self.next..).map(|(_, segment)| segment);
        let due = turns
            .by_ref()
            .take(CHECKED_SEGMENTS_MAX)
            .chain(closed.values().next())
            .chain(closed.values().filter(|segment| !segment.is_compressed))
            .map(|segment| (segment.first, segment.clone()))
            .collect();
        self.next = turns.next().map_or(0, |segment| segment.first);
        due
    }
}

/// Writes the compressed form of a segment, and its index. The caller deletes the uncompressed file.
pub(crate) fn compress(folder: &Path, first: u64) -> io::Result<ClosedSegment> {
    let raw = File::open(raw_path(folder, first))?;
    let length = u32::try_from(raw.metadata()?.len()).unwrap_or(u32::MAX);
    let mut index = read_index(folder, first, false)?;

    let mut text = Vec::new();
    let mut packed = Vec::new();
    for block in 0..index.blocks.len() {
        let end = index.end_of(block);
        let Some(found) = index.blocks.get_mut(block) else {
            continue;
        };
        found.packed_start = u32::try_from(packed.len()).map_err(io::Error::other)?;

        // `verify` reports the lines of a truncated file.
        text.resize(end.min(length).saturating_sub(found.start) as usize, 0);
        raw.read_exact_at(&mut text, u64::from(found.start))?;
        let mut encoder = lz4_flex::frame::FrameEncoder::new(&mut packed);
        encoder.write_all(&text)?;
        encoder.finish().map_err(io::Error::other)?;
    }
    index.packed_bytes = u32::try_from(packed.len()).map_err(io::Error::other)?;

    let encoded = index.encode();
    let path = compressed_path(folder, first);
    write_atomically(&path, &packed)?;
    write_atomically(&index_path(folder, first), &encoded)?;

    Ok(ClosedSegment {
        is_compressed: true,
        disk_bytes: (packed.len() + encoded.len()) as u64,
        file: FileId::at(&path)?,
        ..ClosedSegment::of(&index, folder)
    })
}

/// Deletes whichever files the segment that starts at line `first` has.
fn remove_files(folder: &Path, first: u64) -> io::Result<()> {
    let paths: [PathBuf; 3] = [
        index_path(folder, first),
        compressed_path(folder, first),
        raw_path(folder, first),
    ];
    for path in paths {
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn rounds_are_bounded_and_reach_every_segment() {
        let (rounds, template) = (3, ClosedSegment::of(&Index::new(1), Path::new("/nonexistent")));
        let last = rounds * CHECKED_SEGMENTS_MAX as u64;
        let segment = |first| ClosedSegment {
            first,
            is_compressed: first != last,
            ..template.clone()
        };
        let closed: BTreeMap<_, _> = (1..=last).map(|first| (first, segment(first))).collect();
        let mut checks = Checks::default();
        for _ in 0..2 {
            let mut checked = BTreeSet::new();
            for _ in 0..rounds {
                let due = checks.take_due(&closed);
                assert!(
                    due.len() <= CHECKED_SEGMENTS_MAX + 2 && due.contains_key(&1) && due.contains_key(&last)
                );
                checked.extend(due.into_keys());
            }
            assert!(checked.iter().eq(closed.keys()));
        }
    }
}
