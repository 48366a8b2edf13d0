//! The chain of changes: a second trail, with its own size limit, that keeps the records of changes when the
//! main trail evicts them for space. Rejected calls and uses of keys never enter it, so they cannot flush it.
//!
//! A copy is the original line with its `chain` member renamed to `copyOf`. Searches return the original.

use crate::line::{as_copy, original_of};
use crate::store::{ClosedSegment, Store};
use crate::{Entry, Event, Line, Note, Query, Record, Term, Trail, digest_of, link_of};
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// The chain's folder, inside the main trail's.
pub(crate) const FOLDER: &str = "changes";

/// The ids of chains of changes. Each has an id of its own in place of a node id, so that every verifier
/// checks it as a separate trail. They are below 2^53, where all JSON parsers are exact.
const IDS: Range<u64> = 9_000_000_000_000_000..9_007_000_000_000_000;

/// Notes that are kept like changes.
const KEPT_NOTES: [&str; 6] = [
    "LinesLost",
    "NodeRebuilt",
    "RegionRestored",
    "TrailCopied",
    "CopyExpired",
    "LossAcknowledged",
];

/// Copies that are written with one sync.
const BATCH_LINES: usize = 256;

/// Returns the trail id of a node's chain of changes.
pub const fn changes_of(node: u64) -> u64 {
    node.wrapping_add(IDS.start)
}

/// Returns the node that wrote the trail with this id.
pub fn node_of(trail: u64) -> u64 {
    if IDS.contains(&trail) {
        trail - IDS.start
    } else {
        trail
    }
}

/// The lines to keep of a segment that is about to be evicted.
pub(crate) struct Evicted {
    copies: Vec<(u64, Entry)>,
    /// Lines that do not fit the chain. They are reported, so that signing the copies hides no edit.
    damaged: u64,
}

impl Evicted {
    pub(crate) fn read(store: &Store, segment: &ClosedSegment) -> io::Result<Self> {
        let index = store.index_of(segment)?;
        let terms = KEPT_NOTES
            .map(Term::Name)
            .into_iter()
            .chain([Term::ReadOnly(false)]);
        let candidates: BTreeSet<u64> = terms
            .flat_map(|term| index.lines_with(&[term.hash()]))
            .map(|line| index.first + u64::from(line))
            .collect();

        let mut evicted = Self {
            copies: Vec::new(),
            damaged: 0,
        };
        if candidates.is_empty() {
            return Ok(evicted);
        }

        let mut from = segment.first;
        let mut previous = None;
        while from < segment.next {
            let Some((lines, next)) = store.read_from(from)? else {
                break;
            };
            for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                let link = link_of(line);
                let fits = link.is_some_and(|link| previous.is_none_or(|digest| digest == link.previous));
                evicted.damaged += u64::from(!fits);
                previous = Some(digest_of(line));

                if let Some(link) = link.filter(|link| candidates.contains(&link.sequence)) {
                    evicted
                        .copies
                        .extend(copy_of(line).map(|copy| (link.sequence, copy)));
                }
            }
            from = next;
        }

        evicted.damaged += u64::from(previous != Some(index.last));
        Ok(evicted)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.copies.is_empty() && self.damaged == 0
    }

    /// Appends the copies that the chain lacks. An earlier attempt may have written some of them.
    pub(crate) fn write_to(self, changes: &Trail, region: &str) -> io::Result<()> {
        let copied = newest_origin(changes.store(), u64::MAX)?;
        let note = Note::LinesDamaged { lines: self.damaged };
        let note = (self.damaged > 0).then(|| Entry::note(&note, region));
        let copies = self.copies.into_iter().filter(|(sequence, _)| *sequence > copied);
        let mut entries = note.into_iter().chain(copies.map(|(_, copy)| copy)).peekable();
        while entries.peek().is_some() {
            let batch = entries.by_ref().take(BATCH_LINES).collect();
            changes.write_blocking(batch).map_err(io::Error::other)?;
        }
        Ok(())
    }
}

/// Returns the copy of a line that is to be kept.
fn copy_of(line: &[u8]) -> Option<Entry> {
    let json = as_copy(line)?;
    let event: Event<'_> = serde_json::from_slice(&json).ok()?;
    let is_kept = event.is_change() || KEPT_NOTES.contains(&&*event.event_name);
    let terms = event.term_hashes();
    is_kept.then_some(Entry {
        json,
        terms,
        record: Record::Copy,
    })
}

/// Searches a node's main trail, and then its chain of changes for older records.
pub(crate) fn search(main: &Store, changes: Option<&Store>, query: &Query<'_>) -> io::Result<Vec<Line>> {
    let mut found = main.search(query)?;
    let Some(changes) = changes else {
        return Ok(found);
    };
    if query.is_filled_by(&found) {
        return Ok(found);
    }

    // A copy is dated when it was made, which is later than its original.
    let mut copies = Query {
        terms: [query.terms.as_slice(), &[Term::Copy]].concat(),
        to_ms: u64::MAX,
        before: place_of(changes, found.last().map_or(query.before, |line| line.sequence))?,
        ..query.clone()
    };
    while !query.is_filled_by(&found) {
        let lines = changes.search(&copies)?;
        let Some(oldest) = lines.last() else { break };
        copies.before = oldest.sequence;
        let originals = lines.iter().filter_map(original);
        found.extend(originals.filter(|line| (query.from_ms..=query.to_ms).contains(&line.ms)));
    }

    found.truncate(query.limit);
    Ok(found)
}

fn original(copy: &Line) -> Option<Line> {
    let text = original_of(&copy.text)?;
    let link = link_of(text.as_bytes())?;
    Some(Line {
        sequence: link.sequence,
        ms: link.ms,
        text,
    })
}

/// Returns the original sequence number of the newest copy before line `before` of the chain, or 0.
fn newest_origin(changes: &Store, before: u64) -> io::Result<u64> {
    let newest = changes.search(&Query {
        terms: vec![Term::Copy],
        from_ms: 0,
        to_ms: u64::MAX,
        before,
        limit: 1,
        bytes_max: usize::MAX,
    })?;
    Ok(newest.first().and_then(original).map_or(0, |line| line.sequence))
}

/// Returns the line of the chain before which all copies are of lines before `origin`. Copies are in order.
fn place_of(changes: &Store, origin: u64) -> io::Result<u64> {
    let mut low = 0;
    let mut high = changes.active().next();
    if newest_origin(changes, high)? < origin {
        return Ok(high);
    }

    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if newest_origin(changes, middle)? < origin {
            low = middle;
        } else {
            high = middle;
        }
    }
    Ok(low)
}
