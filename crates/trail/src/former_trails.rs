//! Copies of the trails of nodes that have left the region. Their lines are unchanged, signatures included.

use crate::changes::{self, changes_of, node_of};
use crate::index::Index;
use crate::maintenance::compress;
use crate::opening::closed_segments;
use crate::store::{
    ClosedSegment, Store, create_folder, raw_path, read_index, save_index, sync_folder_of, write_atomically,
};
use crate::{Digest, Line, PlainDisk, Query, journal, link_of};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The folder of the copies, inside the trail's. It has a subfolder for each trail, named by the trail's id.
const FOLDER: &str = "former";

/// The most that is read to find a segment's first line, which is a short note.
const FIRST_LINE_BYTES_MAX: u64 = 1 << 20;

/// The trails that a node keeps for former nodes. Methods that return `io::Result` block on the disk.
#[derive(Debug)]
pub struct FormerTrails {
    folder: PathBuf,
    trails: Mutex<BTreeMap<u64, Arc<Store>>>,
}

impl FormerTrails {
    /// Opens the copies inside a trail's folder.
    ///
    /// # Errors
    /// When a folder cannot be read.
    pub fn open(trail_folder: &Path) -> io::Result<Self> {
        let copies = Self {
            folder: trail_folder.join(FOLDER),
            trails: Mutex::default(),
        };
        for trail in trails_in(&copies.folder)? {
            copies.load(trail)?;
        }
        Ok(copies)
    }

    fn stores(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Store>>> {
        self.trails.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn store(&self, trail: u64) -> Option<Arc<Store>> {
        self.stores().get(&trail).cloned()
    }

    fn folder_of(&self, trail: u64) -> PathBuf {
        self.folder.join(trail.to_string())
    }

    fn load(&self, trail: u64) -> io::Result<()> {
        self.publish(trail, closed_segments(&self.folder_of(trail))?);
        Ok(())
    }

    fn publish(&self, trail: u64, segments: BTreeMap<u64, ClosedSegment>) {
        if let Some(next) = segments.values().map(|segment| segment.next).max() {
            let store = Store::new(self.folder_of(trail), segments, Index::new(next));
            self.stores().insert(trail, Arc::new(store));
        }
    }

    /// Returns the id of each trail, in order.
    pub fn trails(&self) -> Vec<u64> {
        self.stores().keys().copied().collect()
    }

    /// Returns the number of a trail's last line, or 0 if there is no copy of it.
    pub fn last(&self, trail: u64) -> u64 {
        self.store(trail)
            .map_or(0, |store| store.active().first.saturating_sub(1))
    }

    /// Returns the part of a former node's trail that a search covers.
    pub fn span(&self, node: u64) -> Option<crate::Span> {
        self.store(node)?.span()
    }

    /// Returns the time of the newest line that a node wrote, in milliseconds since the Unix epoch.
    pub fn latest_ms(&self, node: u64) -> Option<u64> {
        let stores = [node, changes_of(node)]
            .into_iter()
            .filter_map(|trail| self.store(trail));
        stores
            .filter_map(|store| store.closed().values().map(|segment| segment.latest_ms).max())
            .max()
    }

    /// Returns the number and digest of a trail's last line.
    ///
    /// # Errors
    /// When its last segment cannot be read.
    pub fn head(&self, trail: u64) -> io::Result<Option<(u64, Digest)>> {
        let Some(store) = self.store(trail) else {
            return Ok(None);
        };
        let last = store.closed().values().next_back().cloned();
        let index = last.map(|last| store.index_of(&last)).transpose()?;
        Ok(index.map(|index| (index.next().saturating_sub(1), index.last)))
    }

    /// Reads lines like [`crate::Trail::read`].
    ///
    /// # Errors
    /// When a segment cannot be read.
    pub fn read(&self, trail: u64, from: u64) -> io::Result<Option<(Vec<u8>, u64)>> {
        self.store(trail).map_or(Ok(None), |store| store.read_from(from))
    }

    /// Searches a former node's records like [`crate::Trail::search`].
    ///
    /// # Errors
    /// When a segment cannot be read.
    pub fn search(&self, node: u64, query: &Query<'_>) -> io::Result<Vec<Line>> {
        match self.store(node) {
            Some(main) => changes::search(&main, self.store(changes_of(node)).as_deref(), query),
            None => Ok(Vec::new()),
        }
    }

    /// Appends whole lines to a trail. Only one caller at a time may change a trail.
    ///
    /// # Errors
    /// When they cannot be written.
    pub fn append(&self, trail: u64, lines: &[u8]) -> io::Result<()> {
        let folder = self.folder_of(trail);
        create_folder(&folder)?;
        sync_folder_of(&folder)?;

        let mut segments = self
            .store(trail)
            .map(|store| store.closed().clone())
            .unwrap_or_default();
        for (first, run) in consecutive_runs(lines, self.last(trail) + 1) {
            let raw = raw_path(&folder, first);
            write_atomically(&raw, &run)?;
            let packed = compress(&folder, first)?;
            fs::remove_file(raw)?;
            segments.insert(first, packed);
        }

        self.publish(trail, segments);
        Ok(())
    }

    /// Deletes a trail.
    ///
    /// # Errors
    /// When its files cannot be deleted.
    pub fn remove(&self, trail: u64) -> io::Result<()> {
        self.stores().remove(&trail);
        match fs::remove_dir_all(self.folder_of(trail)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Adds all trails in the folder of a stopped node, unless that node is `own_node`. Another folder stays
    /// unchanged. Segments in this node's own trail folder are moved, so that a new trail can begin.
    ///
    /// # Errors
    /// When a file cannot be copied. A partial copy is deleted.
    pub fn import(&self, source: &Path, own_node: u64) -> io::Result<()> {
        let Some(node) = writer_of(source)?.filter(|node| *node != own_node) else {
            return Ok(());
        };

        let is_own_folder = self.folder.parent() == Some(source);
        let mut folders = vec![
            (changes_of(node), source.join(changes::FOLDER)),
            (node, source.to_owned()),
        ];
        if !is_own_folder {
            let held = trails_in(&source.join(FOLDER))?.into_iter();
            let held = held.filter(|trail| node_of(*trail) != node);
            folders.extend(held.map(|trail| (trail, source.join(FOLDER).join(trail.to_string()))));
        }

        for (trail, from) in folders.into_iter().filter(|(_, from)| from.is_dir()) {
            let to = self.folder_of(trail);
            let transferred = transfer(&from, &to, is_own_folder);
            if transferred.is_err() && !is_own_folder {
                self.remove(trail)?;
            }
            transferred?;

            for raw in closed_segments(&to)?
                .values()
                .filter(|segment| !segment.is_compressed)
            {
                save_index(&to, &read_index(&to, raw.first, false)?);
            }
            self.load(trail)?;
        }
        Ok(())
    }
}

/// Copies or moves the segments and indexes of one trail.
fn transfer(from: &Path, to: &Path, moves: bool) -> io::Result<()> {
    create_folder(to)?;
    if moves {
        // Restore first, because a retry after a crash would no longer find the segments here.
        journal::restore(from, from, &PlainDisk)?;
    }

    for name in names_in(from)? {
        if ![".jsonl", ".jsonl.lz4", ".index"]
            .iter()
            .any(|kind| name.ends_with(kind))
        {
            continue;
        }

        let old = from.join(&name);
        let new = to.join(&name);
        if moves {
            fs::rename(old, &new)?;
        } else {
            fs::copy(old, &new)?;
            File::open(&new)?.sync_all()?;
        }
    }

    if !moves {
        journal::restore(from, to, &PlainDisk)?;
    }
    File::open(to)?.sync_all()?;
    sync_folder_of(to)
}

/// Splits lines into runs with consecutive numbers, each with its first number, which is at least `next`.
/// A segment's lines are numbered consecutively, so a gap in the source starts a new one.
fn consecutive_runs(lines: &[u8], mut next: u64) -> Vec<(u64, Vec<u8>)> {
    let mut runs: Vec<(u64, Vec<u8>)> = Vec::new();
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        let sequence = link_of(line.trim_ascii_end()).map_or(next, |link| link.sequence.max(next));
        match runs.last_mut() {
            Some((_, run)) if sequence == next => run.extend_from_slice(line),
            _ => runs.push((sequence, line.to_vec())),
        }
        next = sequence.saturating_add(1);
    }
    runs
}

/// Returns the node that wrote the newest readable segment in a folder.
fn writer_of(folder: &Path) -> io::Result<Option<u64>> {
    for name in names_in(folder)?.iter().rev() {
        let open = || File::open(folder.join(name));
        let segment: Box<dyn Read> = match name.split_once('.') {
            Some((_, "jsonl")) => Box::new(open()?),
            Some((_, "jsonl.lz4")) => Box::new(lz4_flex::frame::FrameDecoder::new(open()?)),
            _ => continue,
        };
        let first = BufReader::new(segment.take(FIRST_LINE_BYTES_MAX))
            .split(b'\n')
            .next();
        if let Some(link) = first.and_then(|line| link_of(&line.ok()?)) {
            return Ok(Some(link.node));
        }
    }
    Ok(None)
}

fn trails_in(folder: &Path) -> io::Result<Vec<u64>> {
    Ok(names_in(folder)?
        .iter()
        .filter_map(|name| name.parse().ok())
        .collect())
}

/// Returns the sorted names in a folder, which need not exist.
fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}
