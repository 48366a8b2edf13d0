//! The index of a segment: the offset of each line, and the lines that have each term. Line numbers start at
//! 0 in each segment, and terms are stored as hashes.

use crate::Digest;
use crate::line::digest_of;
use prost::Message;
use std::collections::HashMap;
use std::ops::Range;

/// The target size of a block. A search reads and decompresses one block for each line that it finds.
const BLOCK_BYTES: u32 = 32 << 10;

/// The length of the checksum at the end of an encoded index.
const CHECK_BYTES: usize = 8;

/// Consecutive lines that are read and compressed together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Block {
    /// The block's first line.
    pub(crate) first_line: u32,
    /// The block's offset in the uncompressed segment.
    pub(crate) start: u32,
    /// The block's offset in the compressed segment.
    pub(crate) packed_start: u32,
    /// The time range of the block's lines.
    pub(crate) earliest_ms: u64,
    pub(crate) latest_ms: u64,
}

/// The lines that have a term, in order. Most terms are request ids, whose only line needs no allocation.
#[derive(Debug, Clone, PartialEq, Eq)]
enum TermLines {
    One(u32),
    Many(Vec<u32>),
}

impl TermLines {
    /// Appends a line, unless it is the last one already.
    fn push(&mut self, line: u32) {
        match self {
            _ if self.as_slice().last() == Some(&line) => {}
            Self::One(first) => *self = Self::Many(vec![*first, line]),
            Self::Many(lines) => lines.push(line),
        }
    }

    fn as_slice(&self) -> &[u32] {
        match self {
            Self::One(line) => std::slice::from_ref(line),
            Self::Many(lines) => lines,
        }
    }
}

/// The index of one segment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Index {
    /// The sequence number of the first line.
    pub(crate) first: u64,
    /// The offset of each line.
    pub(crate) starts: Vec<u32>,
    /// The length of the uncompressed segment.
    pub(crate) bytes: u32,
    /// The length of the compressed segment; 0 if it is not compressed.
    pub(crate) packed_bytes: u32,
    /// The blocks, in order of offset.
    pub(crate) blocks: Vec<Block>,
    /// The digest of the last line.
    pub(crate) last: Digest,
    /// Whether request ids and errors are indexed, which earlier releases did not do.
    pub(crate) has_outcome_terms: bool,
    /// The same for all names of a caller, and for the calls that were served for other regions.
    pub(crate) has_caller_terms: bool,
    terms: HashMap<u64, TermLines>,
}

impl Index {
    pub(crate) fn new(first: u64) -> Self {
        Self {
            first,
            has_outcome_terms: true,
            has_caller_terms: true,
            ..Self::default()
        }
    }

    /// Whether this index describes the given segment in its present form.
    pub(crate) const fn is_of(&self, first: u64, is_compressed: bool) -> bool {
        self.first == first && (self.packed_bytes > 0) == is_compressed
    }

    /// The sequence number that the next line gets.
    pub(crate) fn next(&self) -> u64 {
        self.first + self.starts.len() as u64
    }

    /// The time of the latest line; 0 if there is none.
    pub(crate) fn latest_ms(&self) -> u64 {
        self.blocks.iter().map(|block| block.latest_ms).max().unwrap_or(0)
    }

    /// The time of the earliest line.
    pub(crate) fn earliest_ms(&self) -> u64 {
        self.blocks
            .iter()
            .map(|block| block.earliest_ms)
            .min()
            .unwrap_or(0)
    }

    /// Adds a line. `bytes` includes its newline, and `terms` may have repetitions.
    pub(crate) fn add(&mut self, bytes: u32, ms: u64, digest: Digest, terms: &[u64]) {
        let line = u32::try_from(self.starts.len()).unwrap_or(u32::MAX);
        match self.blocks.last_mut() {
            Some(block) if self.bytes - block.start < BLOCK_BYTES => {
                block.earliest_ms = block.earliest_ms.min(ms);
                block.latest_ms = block.latest_ms.max(ms);
            }
            _ => self.blocks.push(Block {
                first_line: line,
                start: self.bytes,
                packed_start: 0,
                earliest_ms: ms,
                latest_ms: ms,
            }),
        }
        self.starts.push(self.bytes);
        self.bytes = self.bytes.saturating_add(bytes);
        self.last = digest;
        for term in terms {
            let lines = self.terms.entry(*term).and_modify(|lines| lines.push(line));
            lines.or_insert(TermLines::One(line));
        }
    }

    /// Replaces the blocks with the LZ4 frames of a compressed segment. Each frame is given as its compressed
    /// offset and the uncompressed range that it holds.
    pub(crate) fn follow_frames(&mut self, frames: &[(u32, Range<u32>)], packed_bytes: u32) {
        let blocks = frames.iter().filter_map(|(packed_start, held)| {
            let first = self.blocks.partition_point(|block| block.start <= held.start);
            let end = self.blocks.partition_point(|block| block.start < held.end);
            let around = self.blocks.get(first.checked_sub(1)?..end)?;
            Some(Block {
                first_line: u32::try_from(self.starts.partition_point(|start| *start < held.start)).ok()?,
                start: held.start,
                packed_start: *packed_start,
                earliest_ms: around.iter().map(|block| block.earliest_ms).min()?,
                latest_ms: around.iter().map(|block| block.latest_ms).max()?,
            })
        });
        self.blocks = blocks.collect();
        self.packed_bytes = packed_bytes;
    }

    /// Returns a copy without the term lists, which is enough to read known lines.
    pub(crate) fn without_terms(&self) -> Self {
        Self {
            first: self.first,
            starts: self.starts.clone(),
            bytes: self.bytes,
            packed_bytes: self.packed_bytes,
            blocks: self.blocks.clone(),
            last: self.last,
            has_outcome_terms: self.has_outcome_terms,
            has_caller_terms: self.has_caller_terms,
            terms: HashMap::new(),
        }
    }

    /// The lines that have all of the terms, in order.
    pub(crate) fn lines_with(&self, terms: &[u64]) -> Vec<u32> {
        let lists = terms
            .iter()
            .map(|term| self.terms.get(term).map_or(&[][..], TermLines::as_slice));
        let mut lists: Vec<&[u32]> = lists.collect();
        lists.sort_by_key(|list| list.len());
        let Some((shortest, others)) = lists.split_first() else {
            return Vec::new();
        };
        let in_all = |line: &&u32| others.iter().all(|list| list.binary_search(line).is_ok());
        shortest.iter().filter(in_all).copied().collect()
    }

    /// Returns the block that contains a line.
    pub(crate) fn block_of(&self, line: u32) -> Option<usize> {
        self.blocks
            .partition_point(|block| block.first_line <= line)
            .checked_sub(1)
    }

    /// Returns the uncompressed offset of a block's end.
    pub(crate) fn end_of(&self, block: usize) -> u32 {
        self.blocks.get(block + 1).map_or(self.bytes, |next| next.start)
    }

    /// Returns the offsets of a block's start and end in the compressed segment.
    pub(crate) fn packed(&self, block: usize) -> Option<(u32, u32)> {
        if self.packed_bytes == 0 {
            return None;
        }

        let start = self.blocks.get(block)?;
        let next = self.blocks.get(block + 1);
        Some((
            start.packed_start,
            next.map_or(self.packed_bytes, |next| next.packed_start),
        ))
    }

    /// Returns the uncompressed offset of a line's end.
    pub(crate) fn end_of_line(&self, line: u32) -> u32 {
        let next = self.starts.get(line as usize + 1);
        next.copied().unwrap_or(self.bytes)
    }

    /// Encodes the index, followed by a checksum.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let terms = self.terms.iter().map(|(term, lines)| (*term, lines.as_slice()));
        let mut terms: Vec<(u64, &[u32])> = terms.collect();
        terms.sort_unstable_by_key(|(term, _)| *term);
        let deltas = terms.iter().flat_map(|(_, lines)| {
            let before = std::iter::once(&0).chain(*lines);
            lines.iter().zip(before).map(|(line, before)| line - before)
        });

        let ends = self.starts.iter().skip(1).copied().chain([self.bytes]);
        let lengths = self.starts.iter().zip(ends).map(|(start, end)| end - start);
        let stored = Stored {
            first: self.first,
            last: self.last.0.to_vec(),
            lengths: lengths.collect(),
            blocks: self.blocks.iter().map(StoredBlock::from).collect(),
            terms: terms.iter().map(|(term, _)| *term).collect(),
            counts: terms.iter().map(|(_, lines)| lines.len() as u32).collect(),
            lines: deltas.collect(),
            has_outcome_terms: self.has_outcome_terms,
            has_caller_terms: self.has_caller_terms,
            packed_bytes: self.packed_bytes,
        };

        let mut bytes = stored.encode_to_vec();
        let check = digest_of(&bytes).0;
        bytes.extend_from_slice(check.get(..CHECK_BYTES).unwrap_or_default());
        bytes
    }

    /// Decodes the output of [`Index::encode`]. Returns `None` if it is damaged.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (bytes, check) = bytes.split_at_checked(bytes.len().checked_sub(CHECK_BYTES)?)?;
        if digest_of(bytes).0.get(..CHECK_BYTES) != Some(check) {
            return None;
        }

        let stored = Stored::decode(bytes).ok()?;
        let mut index = Self {
            first: stored.first,
            last: Digest(stored.last.as_slice().try_into().ok()?),
            blocks: stored.blocks.iter().map(Block::from).collect(),
            packed_bytes: stored.packed_bytes,
            has_outcome_terms: stored.has_outcome_terms,
            has_caller_terms: stored.has_caller_terms,
            ..Self::default()
        };

        for length in stored.lengths {
            index.starts.push(index.bytes);
            index.bytes = index.bytes.checked_add(length)?;
        }

        let mut deltas = stored.lines.into_iter();
        for (term, count) in stored.terms.into_iter().zip(stored.counts) {
            let mut lines = deltas.by_ref().take(count as usize).scan(0_u32, |line, delta| {
                *line = line.checked_add(delta)?;
                Some(*line)
            });
            let lines = match count {
                1 => TermLines::One(lines.next()?),
                _ => TermLines::Many(lines.collect()),
            };
            index.terms.insert(term, lines);
        }

        Some(index)
    }
}

/// The stored form of an index. Never reuse a field number.
#[derive(Clone, PartialEq, Message)]
struct Stored {
    #[prost(uint64, tag = "1")]
    first: u64,
    #[prost(bytes = "vec", tag = "2")]
    last: Vec<u8>,
    #[prost(uint32, repeated, tag = "3")]
    lengths: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    blocks: Vec<StoredBlock>,
    /// The term hashes, sorted.
    #[prost(fixed64, repeated, tag = "5")]
    terms: Vec<u64>,
    /// The number of lines of each term.
    #[prost(uint32, repeated, tag = "6")]
    counts: Vec<u32>,
    /// The delta-encoded line numbers of all terms, concatenated.
    #[prost(uint32, repeated, tag = "7")]
    lines: Vec<u32>,
    #[prost(uint32, tag = "8")]
    packed_bytes: u32,
    #[prost(bool, tag = "9")]
    has_outcome_terms: bool,
    #[prost(bool, tag = "10")]
    has_caller_terms: bool,
}

#[derive(Clone, PartialEq, Message)]
struct StoredBlock {
    #[prost(uint32, tag = "1")]
    first_line: u32,
    #[prost(uint32, tag = "2")]
    start: u32,
    #[prost(uint32, tag = "3")]
    packed_start: u32,
    #[prost(uint64, tag = "4")]
    earliest_ms: u64,
    #[prost(uint64, tag = "5")]
    latest_ms: u64,
}

impl From<&Block> for StoredBlock {
    fn from(block: &Block) -> Self {
        Self {
            first_line: block.first_line,
            start: block.start,
            packed_start: block.packed_start,
            earliest_ms: block.earliest_ms,
            latest_ms: block.latest_ms,
        }
    }
}

impl From<&StoredBlock> for Block {
    fn from(block: &StoredBlock) -> Self {
        Self {
            first_line: block.first_line,
            start: block.start,
            packed_start: block.packed_start,
            earliest_ms: block.earliest_ms,
            latest_ms: block.latest_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index() -> Index {
        let mut index = Index::new(41);
        for line in 0..1_000_u64 {
            let terms = [1, 2 + line % 2, 4 + line % 7, 1, 100 + line, 100 + line];
            index.add(900, 5_000 + line, Digest([7; 32]), &terms);
        }
        index
    }

    #[test]
    fn damaged_index_is_rejected() {
        let index = index();
        let bytes = index.encode();
        assert_eq!(Index::decode(&bytes), Some(index));
        for place in (0..bytes.len()).step_by(97) {
            let mut damaged = bytes.clone();
            damaged[place] ^= 1;
            assert_eq!(Index::decode(&damaged), None);
            assert_eq!(Index::decode(&bytes[..place]), None);
        }
    }

    #[test]
    fn lines_are_found_by_all_their_terms() {
        let index = index();
        let found = index.lines_with(&[1, 2, 4]);
        let expected: Vec<u32> = (0..1_000).filter(|line| line % 14 == 0).collect();
        assert_eq!(found, expected);
        assert_eq!(index.lines_with(&[1]).len(), 1_000);
        assert_eq!(index.lines_with(&[1, 107]), [7]);
        assert!(index.lines_with(&[1, 99]).is_empty());
        assert_eq!(index.block_of(0), Some(0));
        assert_eq!(index.block_of(999), Some(index.blocks.len() - 1));
        assert_eq!(index.next(), 1_041);
    }
}
