//! The encoding of row changes in the image: `field(key) || 0x02 || field(value)` for a row that was created,
//! the same with `0x01` for a row that was replaced, and `field(key) || 0x00` for a row that was deleted.

use crate::field;

const DELETED: u8 = 0;
const REPLACED: u8 = 1;
const CREATED: u8 = 2;

/// Encoded row changes, in the order in which they were applied.
#[derive(Clone, Default)]
pub struct ImageChanges {
    encoded: Vec<u8>,
    /// By how much the changes grow the encoded size of the state's rows, in bytes.
    growth_bytes: i64,
}

impl ImageChanges {
    /// Adds a change of the row at `key` from `old` to `new`. `None` means that the row is absent.
    pub fn push(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        field::append(&mut self.encoded, key);
        match new {
            Some(value) => {
                self.encoded.push(if old.is_some() { REPLACED } else { CREATED });
                field::append(&mut self.encoded, value);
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

    /// Returns the changes in their order.
    pub(super) fn iter(&self) -> impl Iterator<Item = Change<'_>> {
        let first = split_change(&self.encoded);
        std::iter::successors(first, |&(_, rest)| split_change(rest)).map(|(change, _)| change)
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

/// A change of one row.
#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) struct Change<'a> {
    pub(super) key: &'a [u8],
    /// The new value, or `None` if the row was deleted.
    pub(super) value: Option<&'a [u8]>,
    /// Whether the change wrote a row that was absent.
    pub(super) is_creation: bool,
}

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
fn row_bytes(key: &[u8], value: &[u8]) -> i64 {
    (4 + key.len() + 1 + 4 + value.len()) as i64
}

fn split_change(bytes: &[u8]) -> Option<(Change<'_>, &[u8])> {
    let (key, rest) = field::split(bytes)?;
    let (&kind, rest) = rest.split_first()?;
    let (value, rest) = match kind {
        DELETED => (None, rest),
        REPLACED | CREATED => field::split(rest).map(|(value, rest)| (Some(value), rest))?,
        _ => return None,
    };
    let change = Change {
        key,
        value,
        is_creation: kind == CREATED,
    };
    Some((change, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_hold_whole_changes_in_order() {
        let large = [7; 100];
        let change = |key, value, is_creation| Change {
            key,
            value,
            is_creation,
        };
        let expected = [
            change(b"a".as_slice(), Some(b"1".as_slice()), true),
            change(b"b", Some(b"".as_slice()), true),
            change(b"c", Some(large.as_slice()), true),
            change(b"a", None, false),
            change(b"b", Some(b"4".as_slice()), false),
        ];
        let mut changes = ImageChanges::default();
        for change in expected {
            let old = (!change.is_creation).then_some(b"old".as_slice());
            changes.push(change.key, old, change.value);
        }
        assert_eq!(Vec::from_iter(changes.iter()), expected);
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
        assert_eq!(decode(b"\0\0\0\x01k\x03\0\0\0\0"), None);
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
