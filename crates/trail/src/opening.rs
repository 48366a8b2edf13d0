//! Recovers the end of a trail when its node starts.

use crate::damage::FileId;
use crate::event::{INTERRUPTED, NODE_ENDED, Note};
use crate::index::Index;
use crate::store::{
    ClosedSegment, Scanned, Store, compressed_path, create_folder, index_path, raw_path, read_index, scan,
    sync_folder_of,
};
use crate::{CALL, Digest, Entry, Event, Options, Record, journal, link_of};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Why a trail cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("audit trail: {what}: {source}")]
pub struct TrailError {
    what: String,
    source: io::Error,
}

impl TrailError {
    pub(crate) fn new(what: impl Into<String>, source: io::Error) -> Self {
        Self {
            what: what.into(),
            source,
        }
    }
}

/// A trail that is ready for writing.
pub(crate) struct Opened {
    pub(crate) store: Store,
    pub(crate) tail: Tail,
}

/// The point at which writing resumes.
pub(crate) struct Tail {
    /// The last segment, or `None` if a new one must be started.
    pub(crate) file: Option<File>,
    /// The next line's number, and the digest of the one before it.
    pub(crate) next: u64,
    pub(crate) last: Digest,
    /// The last line that needs a signature.
    pub(crate) head: Option<(u64, Digest)>,
    /// Entries to write before any new record.
    pub(crate) first: Vec<Entry>,
    /// Whether lines were lost or damaged while the node was down.
    pub(crate) is_damaged: bool,
}

/// Opens a trail's folder, and creates it if necessary.
pub(crate) fn open(options: &Options) -> Result<Opened, TrailError> {
    let folder = &options.folder;
    let cannot = |what: &str| {
        let what = format!("cannot {what} {}", folder.display());
        move |error| TrailError::new(what.clone(), error)
    };

    create_folder(folder).map_err(cannot("create"))?;
    let restored = journal::restore(folder, folder, &*options.disk).and_then(|()| journal::remove(folder));
    restored.map_err(cannot("restore the newest lines from the journal in"))?;

    let mut closed = closed_segments(folder).map_err(cannot("read"))?;
    let last = closed
        .last_key_value()
        .map(|(first, last)| (*first, last.is_compressed));
    let mut tail = Tail {
        file: None,
        next: closed.last_key_value().map_or(1, |(_, last)| last.next),
        last: Digest::default(),
        head: None,
        is_damaged: false,
        first: vec![Entry::note(
            &Note::NodeStarted {
                version: options.version.clone(),
            },
            &options.region,
        )],
    };

    let mut active = Index::new(tail.next);
    match last {
        Some((first, true)) => tail.last = read_index(folder, first, true).map_err(cannot("read"))?.last,
        Some((first, false)) => {
            let scanned = resume_segment(folder, first, &mut tail).map_err(cannot("read"))?;
            tail.first.extend(interrupted(folder, &closed, &scanned));
            if scanned.damaged > 0 {
                tail.is_damaged = true;
                let note = Note::LinesDamaged {
                    lines: scanned.damaged,
                };
                tail.first.push(Entry::note(&note, &options.region));
            }
            if tail.file.is_some() {
                closed.remove(&first);
                active = scanned.index;
            } else if let Some(segment) = closed.get_mut(&first) {
                // An incomplete last line may just have been cut off.
                segment.file = FileId::at(&segment.path(folder)).map_err(cannot("read"))?;
            }
        }
        None => {}
    }

    record_rollback(options, &mut tail, &mut active, &mut closed);
    Ok(Opened {
        store: Store::new(folder.clone(), closed, active),
        tail,
    })
}

/// Lists all segments in a folder, treating the last one as closed too.
pub(crate) fn closed_segments(folder: &Path) -> io::Result<BTreeMap<u64, ClosedSegment>> {
    let mut firsts = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let name = name.to_str().and_then(|name| name.split_once('.'));
        let segment = name.filter(|(_, kind)| matches!(*kind, "jsonl" | "jsonl.lz4"));
        firsts.extend(segment.and_then(|(first, _)| first.parse::<u64>().ok()));
    }

    let mut closed = BTreeMap::new();
    for first in firsts {
        let raw = raw_path(folder, first);
        let packed = compressed_path(folder, first);
        let is_compressed = packed.exists();
        if is_compressed && raw.exists() {
            // The node stopped after compressing the segment and before deleting the original.
            fs::remove_file(&raw)?;
        }

        let index = read_index(folder, first, is_compressed)?;
        if !is_compressed && index.next() == first && !fs::read(&raw)?.contains(&b'\n') {
            // The node stopped before it wrote the segment's first line. The chain continues from the
            // previous segment.
            fs::remove_file(&raw)?;
            continue;
        }

        let size = |path: &Path| fs::metadata(path).map_or(0, |found| found.len());
        closed.insert(
            first,
            ClosedSegment {
                first,
                next: index.next(),
                earliest_ms: index.earliest_ms(),
                latest_ms: index.latest_ms(),
                disk_bytes: size(if is_compressed { &packed } else { &raw })
                    + size(&index_path(folder, first)),
                is_compressed,
                closed: None,
                file: FileId::at(if is_compressed { &packed } else { &raw })?,
            },
        );
    }
    Ok(closed)
}

/// Scans the last segment and truncates an incomplete last line.
fn resume_segment(folder: &Path, first: u64, tail: &mut Tail) -> io::Result<Scanned> {
    let path = raw_path(folder, first);
    let bytes = fs::read(&path)?;
    let scanned = scan(first, &bytes);

    // If the segment was closed before, its index would lack the lines that are appended now.
    let index = index_path(folder, first);
    if index.exists() {
        fs::remove_file(index)?;
    }

    let file = File::options().write(true).mode(0o600).open(&path)?;
    let whole = u64::from(scanned.index.bytes);
    if whole < bytes.len() as u64 {
        file.set_len(whole)?;
        file.sync_all()?;
        sync_folder_of(&path)?;
    }

    let lines = bytes.get(..scanned.index.bytes as usize).unwrap_or_default();
    let last = lines.split(|byte| *byte == b'\n').rfind(|line| !line.is_empty());
    if let Some(link) = last.and_then(link_of) {
        tail.next = link.sequence.saturating_add(1);
        tail.last = scanned.index.last;
    }
    tail.head = scanned.head;
    // Never append to a segment whose line count no longer matches its sequence numbers.
    tail.file = (scanned.damaged == 0 && tail.next == scanned.index.next()).then_some(file);
    Ok(scanned)
}

/// Returns an `OutcomeUnknown` record for each change that was in progress when the node stopped. Its caller
/// got no response, but the change may have taken effect.
fn interrupted(folder: &Path, closed: &BTreeMap<u64, ClosedSegment>, scanned: &Scanned) -> Vec<Entry> {
    let mut found = Vec::new();
    for sequence in &scanned.open {
        let Some(line) = line_at(folder, closed, *sequence) else {
            continue;
        };
        let mut event: Event<'_> = serde_json::from_str(&line).unwrap_or_default();
        if scanned.ended.contains(&*event.event_id) || event.event_type != crate::INTENT {
            continue;
        }

        event.event_type = CALL.into();
        event.error_code = Some(INTERRUPTED.into());
        event.error_message = Some(NODE_ENDED.into());
        let id = event.event_id.to_string();
        found.push(Entry::new(&event, Record::Outcome(id)));
    }
    found
}

/// Reads the line with a given sequence number.
fn line_at(folder: &Path, closed: &BTreeMap<u64, ClosedSegment>, sequence: u64) -> Option<String> {
    let (first, segment) = closed.range(..=sequence).next_back()?;
    let index = read_index(folder, *first, segment.is_compressed).ok()?;
    let store = Store::new(folder.to_owned(), closed.clone(), Index::new(0));
    let line = u32::try_from(sequence - first).ok()?;
    let lines = store.read_block(&index, index.block_of(line)?).ok()?;
    let is_it = |text: &&[u8]| link_of(text).is_some_and(|link| link.sequence == sequence);
    let text = lines.bytes.split(|byte| *byte == b'\n').find(is_it)?;
    String::from_utf8(text.to_vec()).ok()
}

/// If the files end before the last line that the node's Raft log remembers, records the gap and continues
/// after that line.
fn record_rollback(
    options: &Options,
    tail: &mut Tail,
    active: &mut Index,
    closed: &mut BTreeMap<u64, ClosedSegment>,
) {
    let Some((known, digest)) = options.known.filter(|(known, _)| *known >= tail.next) else {
        return;
    };

    let note = Note::LinesLost {
        from: tail.next,
        through: known,
        cause: None,
    };
    tail.is_damaged = true;
    tail.first.push(Entry::note(&note, &options.region));

    if active.next() > active.first {
        closed.insert(active.first, ClosedSegment::of(active, &options.folder));
    }
    tail.file = None;
    tail.next = known + 1;
    tail.last = digest;
    *active = Index::new(tail.next);
}
