//! The encoding of row changes in the image: `field(key) || 0x01 || field(value)` for a row that was written,
//! and `field(key) || 0x00` for a row that was deleted.

use crate::field;

const DELETED: u8 = 0;
const WRITTEN: u8 = 1;

/// Encoded row changes, in the order in which they were applied.
#[derive(Clone, Default)]
pub struct ImageChanges {
    encoded: Vec<u8>,
    /// By how much the changes grow the encoded size of the state's rows, in bytes.
    growth_bytes: i64,
    /// The size of the largest row's key and value, in bytes.
    largest_row_bytes: usize,
}

impl ImageChanges {
    /// Adds a change of the row at `key` from `old` to `new`. `None` means that the row is absent.
    pub fn push(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        field::append(&mut self.encoded, key);
        match new {
            Some(value) => {
                self.encoded.push(WRITTEN);
                field::append(&mut self.encoded, value);
                self.largest_row_bytes = self.largest_row_bytes.max(key.len() + value.len());
            }
            None => self.encoded.push(DELETED),
        }
        let size = |value: Option<&[u8]>| value.map_or(0, |value| row_bytes(key, value));
        self.growth_bytes += size(new) - size(old);
    }

    /// Adds changes that were applied after these.
    pub(super) fn append(&mut self, later: &Self) {
        self.encoded.extend_from_slice(&later.encoded);
        self.growth_bytes += later.growth_bytes;
        self.largest_row_bytes = self.largest_row_bytes.max(later.largest_row_bytes);
    }

    pub(super) fn encoded_bytes(&self) -> usize {
        self.encoded.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.encoded.capacity()
    }

    pub(super) fn growth_bytes(&self) -> i64 {
        self.growth_bytes
    }

    pub(super) fn largest_row_bytes(&self) -> usize {
        self.largest_row_bytes
    }

    /// Splits the encoding into chunks of whole changes. A chunk exceeds `bytes_max` only if it has a single
    /// change.
    pub(super) fn chunks(&self, bytes_max: usize) -> impl Iterator<Item = &[u8]> {
        let mut remaining = self.encoded.as_slice();
        std::iter::from_fn(move || {
            let (_, mut rest) = split_change(remaining)?;
            while let Some((_, after)) = split_change(rest)
                && remaining.len() - after.len() <= bytes_max
            {
                rest = after;
            }
            remaining.split_off(..remaining.len() - rest.len())
        })
    }
}

/// A row's key and its new value, or `None` if the row was deleted.
pub(super) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// Decodes a chunk. Returns `None` if it is malformed.
pub(super) fn decode(mut chunk: &[u8]) -> Option<Vec<Change<'_>>> {
    let mut changes = Vec::new();
    while !chunk.is_empty() {
        let (change, rest) = split_change(chunk)?;
        changes.push(change);
        chunk = rest;
    }
    Some(changes)
}

/// Returns the encoded size of a written row.
pub(super) fn row_bytes(key: &[u8], value: &[u8]) -> i64 {
    (4 + key.len() + 1 + 4 + value.len()) as i64
}

fn split_change(bytes: &[u8]) -> Option<(Change<'_>, &[u8])> {
    let (key, rest) = field::split(bytes)?;
    match rest.split_first()? {
        (&DELETED, rest) => Some(((key, None), rest)),
        (&WRITTEN, rest) => field::split(rest).map(|(value, rest)| ((key, Some(value)), rest)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_hold_whole_changes_in_order() {
        let large = [7; 100];
        let expected: [Change<'_>; 5] = [
            (b"a", Some(b"1")),
            (b"b", Some(b"")),
            (b"c", Some(&large)),
            (b"a", None),
            (b"d", Some(b"4")),
        ];
        let mut changes = ImageChanges::default();
        for (key, value) in expected {
            changes.push(key, None, value);
        }
        let chunks: Vec<_> = changes.chunks(30).map(|chunk| decode(chunk).unwrap()).collect();
        assert_eq!(chunks, [&expected[..2], &expected[2..3], &expected[3..]]);
        assert_eq!(ImageChanges::default().chunks(30).count(), 0);
    }

    #[test]
    fn malformed_chunks_are_rejected() {
        let mut changes = ImageChanges::default();
        changes.push(b"key", None, Some(b"value"));
        for length in 1..changes.encoded.len() {
            assert_eq!(decode(&changes.encoded[..length]), None, "cut at {length}");
        }
        assert_eq!(decode(b"\0\0\0\x01k\x02"), None);
    }

    #[test]
    fn growth_counts_only_the_rows_that_remain() {
        let mut changes = ImageChanges::default();
        changes.push(b"kept", None, Some(b"first"));
        changes.push(b"gone", None, Some(b"value"));
        changes.push(b"kept", Some(b"first"), Some(b"the second"));
        changes.push(b"gone", Some(b"value"), None);
        assert_eq!(changes.growth_bytes(), row_bytes(b"kept", b"the second"));
    }
}
