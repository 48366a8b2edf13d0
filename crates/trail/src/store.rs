//! The list of a trail's segments. Lines can be read while segments are written, compressed and deleted.

use crate::damage::FileId;
use crate::index::Index;
use crate::line::digest_of;
use crate::{Digest, Event, INTENT, NOTE, Note, link_of};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Instant;

/// How often a read is attempted when its segment's file disappears because it has just been compressed.
const ATTEMPTS_MAX: usize = 3;

/// The most bytes written between two syncs of a large file. A longer sync would delay the records of calls.
const SYNCED_BYTES_MAX: usize = 512 << 10;

/// The most blocks that one sequential read returns.
const BLOCKS_READ_MAX: usize = 16;

/// The error number of a bad sector.
const EIO: i32 = 5;

/// A closed segment, to which no more lines are appended.
#[derive(Debug, Clone)]
pub(crate) struct ClosedSegment {
    /// The range of its sequence numbers is `first..next`.
    pub(crate) first: u64,
    pub(crate) next: u64,
    /// The time range of its lines.
    pub(crate) earliest_ms: u64,
    pub(crate) latest_ms: u64,
    /// The segment's size on disk, including its index.
    pub(crate) disk_bytes: u64,
    /// Whether it is compressed.
    pub(crate) is_compressed: bool,
    /// When it was closed, if this process did that.
    pub(crate) closed: Option<Instant>,
    /// The segment's file as it was last seen, or `None` if it is known to be gone.
    pub(crate) file: Option<FileId>,
}

impl ClosedSegment {
    /// Describes an active segment that is being closed.
    pub(crate) fn of(index: &Index, folder: &Path) -> Self {
        Self {
            file: FileId::at(&raw_path(folder, index.first)).ok().flatten(),
            first: index.first,
            next: index.next(),
            earliest_ms: index.earliest_ms(),
            latest_ms: index.latest_ms(),
            disk_bytes: u64::from(index.bytes),
            is_compressed: false,
            closed: Some(Instant::now()),
        }
    }

    pub(crate) fn path(&self, folder: &Path) -> PathBuf {
        if self.is_compressed {
            compressed_path(folder, self.first)
        } else {
            raw_path(folder, self.first)
        }
    }
}

/// All segments of a trail.
#[derive(Debug)]
pub(crate) struct Store {
    folder: PathBuf,
    closed: RwLock<BTreeMap<u64, ClosedSegment>>,
    /// The index of the active segment. A line is added here only after it is in the file.
    active: RwLock<Index>,
    /// The most recently used index, cached because paged searches and exports return to the same segment.
    last_read: Mutex<Option<Arc<Index>>>,
}

/// The uncompressed bytes of one or more blocks.
#[derive(Debug)]
pub(crate) struct Lines {
    /// The offset of `bytes` in the uncompressed segment.
    pub(crate) start: u32,
    pub(crate) bytes: Vec<u8>,
}

impl Store {
    pub(crate) fn new(folder: PathBuf, closed: BTreeMap<u64, ClosedSegment>, active: Index) -> Self {
        Self {
            folder,
            closed: RwLock::new(closed),
            active: RwLock::new(active),
            last_read: Mutex::default(),
        }
    }

    /// Returns the size of all segments on disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let active = u64::from(self.active().bytes);
        active
            + self
                .closed()
                .values()
                .map(|closed| closed.disk_bytes)
                .sum::<u64>()
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) fn closed(&self) -> RwLockReadGuard<'_, BTreeMap<u64, ClosedSegment>> {
        self.closed.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn change_closed(&self) -> RwLockWriteGuard<'_, BTreeMap<u64, ClosedSegment>> {
        self.closed.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn active(&self) -> RwLockReadGuard<'_, Index> {
        self.active.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn change_active(&self) -> RwLockWriteGuard<'_, Index> {
        self.active.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the index of a closed segment, and rebuilds it if it is missing or damaged.
    pub(crate) fn index_of(&self, closed: &ClosedSegment) -> io::Result<Arc<Index>> {
        let last_read = || self.last_read.lock().unwrap_or_else(PoisonError::into_inner);
        let is_it = |index: &Arc<Index>| index.is_of(closed.first, closed.is_compressed);
        if let Some(index) = last_read().clone().filter(is_it) {
            return Ok(index);
        }
        let index = match read_index(&self.folder, closed.first, closed.is_compressed) {
            // The segment may have been compressed since the caller looked it up.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !closed.is_compressed => {
                read_index(&self.folder, closed.first, true)
            }
            index => index,
        };
        let index = Arc::new(index?);
        *last_read() = Some(Arc::clone(&index));
        Ok(index)
    }

    /// Returns a batch of complete lines starting at `from`, and the sequence number of the next batch.
    pub(crate) fn read_from(&self, from: u64) -> io::Result<Option<(Vec<u8>, u64)>> {
        let active = self.active().without_terms();
        let closed = self.closed();
        let older = closed
            .values()
            .find(|closed| closed.next > from && closed.first < active.first)
            .cloned();
        drop(closed);
        let Some(older) = older else {
            return self.read_in(&active, from);
        };
        let read = match self.index_of(&older) {
            Ok(index) => self.read_in(&index, from)?,
            Err(error) if self.is_damage(older.first, &error) => None,
            Err(error) => return Err(error),
        };
        let (lines, next) = read.unwrap_or((Vec::new(), older.next));
        Ok(Some((lines, next.min(older.next))))
    }

    /// Whether a failed read means that lines are lost. Retention unlists a segment before deleting its file.
    fn is_damage(&self, first: u64, error: &io::Error) -> bool {
        match error.kind() {
            io::ErrorKind::NotFound => {
                let active = self.active().first;
                active == first || self.closed().contains_key(&first)
            }
            _ => error.raw_os_error().is_none_or(|code| code == EIO),
        }
    }

    /// Reads a block, treating a damaged one as empty. `verify` can then report the gap and check later
    /// lines.
    pub(crate) fn read_block_or_empty(&self, index: &Index, block: usize) -> io::Result<Lines> {
        self.read_block(index, block).or_else(|error| {
            if !self.is_damage(index.first, &error) {
                return Err(error);
            }
            tracing::error!(first = index.first, block, %error, "a file of the audit trail is damaged");
            Ok(Lines {
                start: u32::MAX,
                bytes: Vec::new(),
            })
        })
    }

    fn read_in(&self, index: &Index, from: u64) -> io::Result<Option<(Vec<u8>, u64)>> {
        if from >= index.next() {
            return Ok(None);
        }
        let line = u32::try_from(from.saturating_sub(index.first)).map_err(io::Error::other)?;
        let Some(block) = index.block_of(line) else {
            return Ok(None);
        };

        let end = index.blocks.len().min(block + BLOCKS_READ_MAX);
        let mut lines = self.read_block_or_empty(index, block)?;
        for later in block + 1..end {
            lines
                .bytes
                .append(&mut self.read_block_or_empty(index, later)?.bytes);
        }

        let start = index.starts.get(line as usize).copied().unwrap_or(index.bytes);
        let before = start.saturating_sub(lines.start) as usize;
        lines.bytes.drain(..before.min(lines.bytes.len()));

        let next = index
            .blocks
            .get(end)
            .map(|next| index.first + u64::from(next.first_line));
        Ok(Some((lines.bytes, next.unwrap_or(index.next()))))
    }

    /// Reads and decompresses one block.
    pub(crate) fn read_block(&self, index: &Index, block: usize) -> io::Result<Lines> {
        let found = index.blocks.get(block).ok_or(io::ErrorKind::InvalidInput)?;
        let start = found.start;
        let end = index.end_of(block);
        for _ in 0..ATTEMPTS_MAX {
            let is_compressed = self
                .closed()
                .get(&index.first)
                .is_some_and(|closed| closed.is_compressed);
            let read = if is_compressed {
                self.read_compressed(index, block)
            } else {
                read_at(&raw_path(&self.folder, index.first), start, end)
            };
            match read {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                read => return Ok(Lines { start, bytes: read? }),
            }
        }
        Err(io::ErrorKind::NotFound.into())
    }

    /// Reads a block of a compressed segment. Reloads the index if the caller's predates the compression.
    fn read_compressed(&self, index: &Index, block: usize) -> io::Result<Vec<u8>> {
        let place = match index.packed(block) {
            Some(place) => Some(place),
            None => read_index(&self.folder, index.first, true)?.packed(block),
        };
        let (start, end) = place.ok_or(io::ErrorKind::InvalidData)?;
        decompress(&read_at(&compressed_path(&self.folder, index.first), start, end)?)
    }
}

/// Loads the index of a closed segment, or rebuilds it from the segment.
pub(crate) fn read_index(folder: &Path, first: u64, is_compressed: bool) -> io::Result<Index> {
    let kept = fs::read(index_path(folder, first)).ok();
    let kept = kept.and_then(|bytes| Index::decode(&bytes));
    if let Some(index) = kept.filter(|index| index.is_of(first, is_compressed)) {
        return Ok(index);
    }

    if !is_compressed {
        return Ok(scan(first, &fs::read(raw_path(folder, first))?).index);
    }
    rebuild_compressed_index(folder, first)
}

/// Rebuilds the index of a compressed segment, and saves it unless a frame is damaged.
pub(crate) fn rebuild_compressed_index(folder: &Path, first: u64) -> io::Result<Index> {
    let packed = fs::read(compressed_path(folder, first))?;

    let mut lines = Vec::new();
    let mut frames = Vec::new();
    let mut rest = packed.as_slice();
    let mut is_whole = true;
    while is_whole && !rest.is_empty() {
        let packed_start = length(&packed) - length(rest);
        let start = length(&lines);
        is_whole = lz4_flex::frame::FrameDecoder::new(&mut rest)
            .read_to_end(&mut lines)
            .is_ok();
        if is_whole {
            frames.push((packed_start, start..length(&lines)));
        } else {
            // A damaged frame must not stop the node from starting. `verify` reports the missing lines.
            lines.truncate(start as usize);
        }
    }

    let mut index = scan(first, &lines).index;
    index.follow_frames(&frames, length(&packed));
    if is_whole {
        save_index(folder, &index);
    }
    Ok(index)
}

/// Saves an index. A failure is ignored, because the index can be rebuilt.
pub(crate) fn save_index(folder: &Path, index: &Index) {
    if let Err(error) = write_atomically(&index_path(folder, index.first), &index.encode()) {
        tracing::warn!(%error, "cannot save an audit trail index");
    }
}

fn read_at(path: &Path, start: u32, end: u32) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; end.saturating_sub(start) as usize];
    File::open(path)?.read_exact_at(&mut bytes, u64::from(start))?;
    Ok(bytes)
}

fn decompress(packed: &[u8]) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    lz4_flex::frame::FrameDecoder::new(packed).read_to_end(&mut lines)?;
    Ok(lines)
}

/// The result of scanning a segment.
pub(crate) struct Scanned {
    pub(crate) index: Index,
    /// The sequence numbers of intents that have no outcome in this segment.
    pub(crate) open: BTreeSet<u64>,
    /// The ids of changes whose outcome is in this segment, but whose intent is not.
    pub(crate) ended: BTreeSet<String>,
    /// The last line that needs a signature.
    pub(crate) head: Option<(u64, Digest)>,
    /// The number of unreadable lines that are followed by readable ones.
    pub(crate) damaged: u64,
}

/// Scans a segment. Bytes after the last readable line are ignored.
pub(crate) fn scan(first: u64, bytes: &[u8]) -> Scanned {
    let mut scanned = Scanned {
        index: Index::new(first),
        open: BTreeSet::new(),
        ended: BTreeSet::new(),
        head: None,
        damaged: 0,
    };
    let mut intents = BTreeMap::new();
    let mut unread: Vec<&[u8]> = Vec::new();

    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        let text = line.strip_suffix(b"\n");
        let Some((text, link)) = text.and_then(|text| Some((text, link_of(text)?))) else {
            unread.push(line);
            continue;
        };

        // Damaged lines keep their numbers, so that later lines can still be located.
        for damaged in unread.drain(..) {
            scanned.damaged += 1;
            scanned
                .index
                .add(length(damaged), link.ms, digest_of(damaged), &[]);
        }

        let event: Event<'_> = serde_json::from_slice(text).unwrap_or_default();
        let terms = event.term_hashes();
        let digest = digest_of(text);
        scanned.index.add(length(line), link.ms, digest, &terms);
        if event.event_type != NOTE || event.is_automatic() || event.copy_of.is_some() {
            scanned.head = Some((link.sequence, digest));
        }

        match &*event.event_type {
            INTENT => drop(intents.insert(event.event_id.into_owned(), link.sequence)),
            NOTE => scanned.open.extend(open_intents(&event)),
            _ if event.read_only => {}
            _ => {
                let intent = intents.remove(&*event.event_id);
                if intent.is_none() {
                    scanned.ended.insert(event.event_id.into_owned());
                }
            }
        }
    }

    scanned.open.extend(intents.into_values());
    scanned
}

/// Returns the open intents of earlier segments that a `SegmentBegun` note lists.
fn open_intents(event: &Event<'_>) -> Vec<u64> {
    let details = event.service_event_details.as_ref();
    match details.and_then(|details| serde_json::from_str(details.get()).ok()) {
        Some(Note::SegmentBegun { open }) => open,
        _ => Vec::new(),
    }
}

pub(crate) fn length(line: &[u8]) -> u32 {
    u32::try_from(line.len()).unwrap_or(u32::MAX)
}

pub(crate) fn raw_path(folder: &Path, first: u64) -> PathBuf {
    folder.join(format!("{first:020}.jsonl"))
}

pub(crate) fn compressed_path(folder: &Path, first: u64) -> PathBuf {
    folder.join(format!("{first:020}.jsonl.lz4"))
}

pub(crate) fn index_path(folder: &Path, first: u64) -> PathBuf {
    folder.join(format!("{first:020}.index"))
}

/// Writes a file atomically, readable only by its owner.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&new)?;
    let mut pieces = bytes.chunks(SYNCED_BYTES_MAX);
    let written = pieces.try_for_each(|piece| (&file).write_all(piece).and_then(|()| file.sync_data()));
    match written.and_then(|()| fs::rename(&new, path)) {
        Ok(()) => sync_folder_of(path),
        Err(error) => {
            // Free the space, because the disk may be full.
            let _ = fs::remove_file(&new);
            Err(error)
        }
    }
}

/// Creates a folder and its parents, readable by their owner alone.
pub(crate) fn create_folder(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

pub(crate) fn sync_folder_of(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(folder) => File::open(folder)?.sync_all(),
        None => Ok(()),
    }
}
