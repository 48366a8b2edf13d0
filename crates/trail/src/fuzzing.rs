//! Gives `kms-fuzz` access to parsers that otherwise only read files.

use crate::archive::{Name, Object, Signer};
use crate::index::Index;
use crate::journal::frames_in;
use crate::line::LineWriter;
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
        previous = LineWriter::new(link).write(&mut lines, &event.to_json());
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

/// Whether the bytes start with an intact frame of a journal.
pub fn is_journal(bytes: &[u8]) -> bool {
    !frames_in(bytes).is_empty()
}

/// The only object of [`archived`].
const OBJECT: Name = Name {
    number: 1,
    first: 1,
    lines: 1,
    earliest_ms: 1_766_000_000_000,
    until_ms: 1_766_000_000_000,
};

/// Returns the path and the bytes of an archive's object with these lines.
pub fn archived(signer: &Signer, lines: &[u8]) -> (String, Vec<u8>) {
    let stored = Object::encode(signer, &OBJECT, 0, Digest::default(), lines);
    (signer.stream.path(&OBJECT), stored.unwrap_or_default())
}

/// Returns the lines of an archive's object, if it is intact.
pub fn unarchived(path: &str, stored: &[u8]) -> Option<Vec<u8>> {
    Object::decode(path, stored).ok().map(|object| object.text)
}

/// Whether the text is a valid `HOUR/NAME` of an archive's object.
pub fn is_object_name(text: &str) -> bool {
    text.split_once('/')
        .is_some_and(|(hour, name)| Name::parse(hour, name).is_some())
}

/// Whether the bytes decode to an index that encodes to the same bytes.
pub fn is_index(bytes: &[u8]) -> bool {
    Index::decode(bytes).is_some_and(|index| index.encode() == bytes)
}
