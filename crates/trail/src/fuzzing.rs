//! Gives `kms-fuzz` access to parsers that otherwise only read files.

use crate::index::Index;
use crate::line::write_line;
use crate::{Digest, Event, Link};

/// Returns the events as a chained trail of node 1.
pub fn chained(events: &[Event<'_>]) -> Vec<u8> {
    let mut lines = Vec::new();
    let mut previous = Digest::default();
    for (sequence, event) in (1..).zip(events) {
        let link = Link {
            node: 1,
            sequence,
            ms: 1_766_000_000_000 + sequence,
            previous,
        };
        previous = write_line(&mut lines, &event.to_json(), &link);
    }
    lines
}

/// Wraps a note in an event.
pub fn note_event(note: &crate::Note) -> Event<'static> {
    note.event("us-east-1")
}

/// Returns the encoded index of the lines.
pub fn indexed(lines: &[u8]) -> Vec<u8> {
    crate::store::scan(1, lines).index.encode()
}

/// Whether the bytes decode to an index that encodes to the same bytes.
pub fn is_index(bytes: &[u8]) -> bool {
    Index::decode(bytes).is_some_and(|index| index.encode() == bytes)
}
