//! Makes appended lines durable without syncing their segment each time.
//!
//! Syncing a file that has grown also writes its inode and block map, which takes about twice as long
//! as overwriting existing blocks. A segment cannot be filled in advance, because log shippers follow its
//! end. Each group of lines is therefore appended to the segment without a sync, and is written durably as a
//! frame of the journal, a small file of fixed size. When the journal is full or the trail is idle, the
//! segment is synced, and the frames start again at the beginning. After a crash, [`restore`] copies the
//! frames into their segment.
//!
//! ```text
//! frame = u32(CRC-32 of the rest) || u64(segment) || u64(offset) || u32(length) || lines
//! ```
//!
//! Each frame starts at a block boundary, so a torn write cannot damage an earlier frame. Segments only grow,
//! so restoring a frame of an earlier round rewrites the same bytes.

use crate::damage::FileId;
use crate::store::{raw_path, sync_folder_of};
use crate::{Disk, Options};
use rustix::fs::OFlags;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The journal's file in the trail's folder. A node that stops cleanly deletes it.
pub(crate) const NAME: &str = "active.journal";

/// The size of the file, unless segments are smaller.
const JOURNAL_BYTES: usize = 1 << 20;

/// A larger group syncs its segment, because writing it twice would cost more than the journal saves.
const FRAME_BYTES_MAX: usize = 128 << 10;

/// The alignment that direct IO requires of buffers, offsets and lengths.
const BLOCK_BYTES: usize = 4 << 10;

const CHECK_BYTES: usize = 4;
const HEADER_BYTES: usize = CHECK_BYTES + 8 + 8 + 4;

/// Consecutive lines, and their place in a segment.
#[derive(Clone, Copy)]
pub(crate) struct Frame<'a> {
    /// The sequence number of the segment's first line.
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    pub(crate) lines: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The space that the frame takes in the journal.
    const fn bytes(&self) -> usize {
        (HEADER_BYTES + self.lines.len()).next_multiple_of(BLOCK_BYTES)
    }

    fn encode<'b>(&self, buffer: &'b mut Vec<u8>) -> &'b [u8] {
        let start = align(buffer, self.bytes());
        let length = u32::try_from(self.lines.len()).unwrap_or(u32::MAX);
        buffer.extend(self.check(length).to_be_bytes());
        buffer.extend(self.segment.to_be_bytes());
        buffer.extend(self.offset.to_be_bytes());
        buffer.extend(length.to_be_bytes());
        buffer.extend_from_slice(self.lines);
        buffer.resize(start + self.bytes(), 0);
        buffer.get(start..).unwrap_or_default()
    }

    /// Returns the frame at the start of `bytes`, unless it is torn or there is none.
    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (check, rest) = bytes.split_first_chunk()?;
        let (segment, rest) = rest.split_first_chunk()?;
        let (offset, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let length = u32::from_be_bytes(*length);
        let frame = Self {
            segment: u64::from_be_bytes(*segment),
            offset: u64::from_be_bytes(*offset),
            lines: rest.get(..length as usize)?,
        };
        (frame.check(length) == u32::from_be_bytes(*check)).then_some(frame)
    }

    fn check(&self, length: u32) -> u32 {
        let mut crc = flate2::Crc::new();
        crc.update(&self.segment.to_be_bytes());
        crc.update(&self.offset.to_be_bytes());
        crc.update(&length.to_be_bytes());
        crc.update(self.lines);
        crc.sum()
    }
}

/// Prepares `buffer` so that the next `bytes` appended to it start at an aligned address, and returns their
/// position.
fn align(buffer: &mut Vec<u8>, bytes: usize) -> usize {
    buffer.clear();
    buffer.reserve(BLOCK_BYTES + bytes);
    let address = buffer.as_ptr().addr();
    buffer.resize(address.next_multiple_of(BLOCK_BYTES) - address, 0);
    buffer.len()
}

/// Appends durably to the active segment. Without its file, the journal syncs the segment each time.
pub(crate) struct Journal {
    folder: PathBuf,
    disk: Arc<dyn Disk>,
    capacity: usize,
    file: Option<(File, FileId)>,
    /// The segment for which the file was last created. Creation is attempted once for each segment.
    attempted: Option<u64>,
    /// The place of the next frame. The lines of the frames before it may be durable only here.
    position: usize,
    /// Whether a write or sync has failed. The kernel may then have discarded lines that are durable only
    /// here, and either file may have lines that were not acknowledged.
    needs_repair: bool,
    buffer: Vec<u8>,
}

impl Journal {
    pub(crate) fn new(options: &Options) -> Self {
        let capacity = JOURNAL_BYTES.min(options.segment_bytes as usize);
        Self {
            folder: options.folder.clone(),
            disk: Arc::clone(&options.disk),
            capacity: capacity.next_multiple_of(BLOCK_BYTES),
            file: None,
            attempted: None,
            position: 0,
            needs_repair: false,
            buffer: Vec::new(),
        }
    }

    /// Creates the file if it is missing. The disk may be full or lack direct IO, which is no error.
    pub(crate) fn create_for(&mut self, segment: u64) {
        if self.file.is_some() || self.attempted.replace(segment) == Some(segment) {
            return;
        }
        match create(&self.folder.join(NAME), self.capacity) {
            // It starts full, so that the first frame follows a sync of all earlier lines.
            Ok(file) => (self.file, self.position) = (Some(file), self.capacity),
            Err(error) => {
                tracing::warn!(
                    %error,
                    folder = %self.folder.display(),
                    "cannot create the audit trail's journal; records stay durable, but calls are slower"
                );
                self.discard();
            }
        }
    }

    /// Appends the frame's lines to `segment`, and waits until they are durable.
    pub(crate) fn append(&mut self, segment: &File, frame: Frame<'_>) -> io::Result<()> {
        if self.needs_repair {
            self.flush(segment, frame.offset)?;
        }
        let appended = self.write_and_sync(segment, frame);
        self.needs_repair = appended.is_err() && self.file.is_some();
        appended
    }

    fn write_and_sync(&mut self, segment: &File, frame: Frame<'_>) -> io::Result<()> {
        self.disk.write(segment, frame.lines, frame.offset)?;

        let Some((file, id)) = &self.file else {
            return self.sync_segment(segment);
        };
        if FileId::at(&self.folder.join(NAME)).ok().flatten() != Some(*id) {
            // Another process has deleted or changed the file, so its frames would not survive a crash.
            tracing::warn!(
                folder = %self.folder.display(),
                "the audit trail's journal was deleted or changed; records stay durable, but calls are slower"
            );
            self.sync_segment(segment)?;
            self.discard();
            return Ok(());
        }
        if frame.bytes() > FRAME_BYTES_MAX || self.position + frame.bytes() > self.capacity {
            return self.sync_segment(segment);
        }

        let bytes = frame.encode(&mut self.buffer);
        self.disk.write(file, bytes, self.position as u64)?;
        self.position += bytes.len();
        self.disk.sync(file)
    }

    /// Makes the first `length` bytes of `segment` durable in the segment itself.
    pub(crate) fn flush(&mut self, segment: &File, length: u64) -> io::Result<()> {
        if self.needs_repair {
            let restored = restore(&self.folder, &self.folder, &*self.disk);
            // Cut off a frame that was not acknowledged.
            segment.set_len(length).and(restored)?;
            self.disk.sync(segment)?;
            remove(&self.folder)?;
            self.forget();
        } else if self.position > 0 {
            let synced = self.sync_segment(segment);
            self.needs_repair = synced.is_err();
            synced?;
        }
        Ok(())
    }

    /// Deletes the file. The segment must have been flushed, unless its lines are recorded as lost.
    pub(crate) fn discard(&mut self) {
        if let Err(error) = remove(&self.folder) {
            tracing::warn!(%error, "cannot delete the audit trail's journal");
        }
        self.forget();
    }

    fn forget(&mut self) {
        self.file = None;
        self.position = 0;
        self.needs_repair = false;
    }

    fn sync_segment(&mut self, segment: &File) -> io::Result<()> {
        self.disk.sync(segment)?;
        self.position = 0;
        Ok(())
    }
}

/// Creates a file of `bytes` zeros. They are written, because the first write to a block that is merely
/// allocated costs as much as an append.
fn create(path: &Path, bytes: usize) -> io::Result<(File, FileId)> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    options.custom_flags(OFlags::DIRECT.bits().cast_signed());
    let file = options.open(path)?;

    let mut zeros = Vec::new();
    let start = align(&mut zeros, bytes);
    zeros.resize(start + bytes, 0);
    file.write_all_at(zeros.get(start..).unwrap_or_default(), 0)?;

    file.sync_all()?;
    sync_folder_of(path)?;
    let id = FileId::of(&file)?;
    Ok((file, id))
}

/// Returns the frames of a journal, up to the first that is torn.
pub(crate) fn frames_in(journal: &[u8]) -> Vec<Frame<'_>> {
    let mut frames = Vec::new();
    let mut position = 0;
    while let Some(frame) = journal.get(position..).and_then(Frame::decode) {
        position += frame.bytes();
        frames.push(frame);
    }
    frames
}

/// Writes the frames of the journal in the folder `from`, if it has one, to their segments in `to`, and syncs
/// those. A frame is skipped if its segment was deleted or ends before it, which no crash can cause.
pub(crate) fn restore(from: &Path, to: &Path, disk: &dyn Disk) -> io::Result<()> {
    let journal = match fs::read(from.join(NAME)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    for frames in frames_in(&journal).chunk_by(|one, next| one.segment == next.segment) {
        let Some(first) = frames.first() else { continue };
        let segment = match File::options().write(true).open(raw_path(to, first.segment)) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            opened => opened?,
        };
        for frame in frames {
            if frame.offset <= segment.metadata()?.len() {
                disk.write(&segment, frame.lines, frame.offset)?;
            }
        }
        disk.sync(&segment)?;
    }
    Ok(())
}

/// Durably deletes the journal in `folder`, if it has one.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    let path = folder.join(NAME);
    match fs::remove_file(&path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(()),
        removed => removed.and_then(|()| sync_folder_of(&path)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_ends_at_the_first_torn_frame() {
        let lines = vec![b'x'; BLOCK_BYTES];
        let encoded = |offset| {
            let frame = Frame {
                segment: 7,
                offset,
                lines: &lines,
            };
            frame.encode(&mut Vec::new()).to_vec()
        };
        let offsets =
            |journal: &[u8]| -> Vec<u64> { frames_in(journal).iter().map(|frame| frame.offset).collect() };
        let journal = [encoded(1), encoded(2), encoded(3), vec![0; BLOCK_BYTES]].concat();
        assert_eq!(offsets(&journal), [1, 2, 3]);
        let second = 2 * BLOCK_BYTES;
        for place in (second..second + HEADER_BYTES).chain([second + BLOCK_BYTES]) {
            let mut torn = journal.clone();
            torn[place] ^= 1;
            assert_eq!(offsets(&torn), [1]);
            assert_eq!(offsets(&journal[..place]), [1]);
        }
    }
}
