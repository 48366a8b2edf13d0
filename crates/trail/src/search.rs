//! Searches the records of a trail, newest first.

use crate::index::Index;
use crate::store::{Lines, Store};
use crate::{Event, Link, Term, link_of};
use std::io;

/// How long before and after the time in its `eventID` a line may have been written, in milliseconds. This
/// allows for clock skew and long calls.
const ID_BEFORE_MS: u64 = 10_000;
const ID_AFTER_MS: u64 = 200_000;

/// The criteria of a search.
#[derive(Debug, Clone)]
pub struct Query<'a> {
    /// A record must have all of these terms.
    pub terms: Vec<Term<'a>>,
    /// The earliest time, in milliseconds since the Unix epoch.
    pub from_ms: u64,
    /// The latest time, inclusive.
    pub to_ms: u64,
    /// Only lines with a lower sequence number match.
    pub before: u64,
    /// The most lines to return.
    pub limit: usize,
    /// The search also ends with the line that reaches this size.
    pub bytes_max: usize,
}

impl Query<'_> {
    /// Whether these lines reach one of the limits, so that further ones may match.
    pub fn is_filled_by(&self, lines: &[Line]) -> bool {
        self.is_filled(lines.len(), lines.iter().map(|line| line.text.len()).sum())
    }

    const fn is_filled(&self, lines: usize, bytes: usize) -> bool {
        lines >= self.limit || bytes >= self.bytes_max
    }
}

/// A line that matched a search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The line's sequence number.
    pub sequence: u64,
    /// The time at which the line was written, in milliseconds since the Unix epoch.
    pub ms: u64,
    /// The line's JSON.
    pub text: String,
}

/// The times between which a trail has every line, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The time of its first line.
    pub since_ms: u64,
    /// The time of its last line, or the largest number while the trail is being written.
    pub until_ms: u64,
    /// Whether it begins with the trail's first line.
    pub is_from_start: bool,
}

impl Span {
    /// Whether the trail has all lines from `earliest_ms` to `latest_ms`.
    pub const fn includes(self, earliest_ms: u64, latest_ms: u64) -> bool {
        // A deleted line may have the same time as the first remaining one.
        let is_late_enough =
            earliest_ms > self.since_ms || (self.is_from_start && earliest_ms == self.since_ms);
        is_late_enough && latest_ms < self.until_ms
    }
}

impl Store {
    /// Returns the newest part of the trail in which no segment is missing.
    pub(crate) fn span(&self) -> Option<Span> {
        let active = self.active();
        let mut first = active.first;
        let mut since_ms = active.blocks.first().map(|block| block.earliest_ms);
        let mut until_ms = active.latest_ms();

        for segment in self
            .closed()
            .range(..active.first)
            .map(|(_, segment)| segment)
            .rev()
        {
            if segment.next != first {
                break;
            }
            first = segment.first;
            since_ms = Some(segment.earliest_ms);
            until_ms = until_ms.max(segment.latest_ms);
        }
        Some(Span {
            since_ms: since_ms?,
            until_ms,
            is_from_start: first == 1,
        })
    }

    /// Returns the newest matching lines, up to the limit.
    pub(crate) fn search(&self, query: &Query<'_>) -> io::Result<Vec<Line>> {
        let by_id = query.terms.iter().find_map(|term| match term {
            Term::Id(id) => Some(*id),
            _ => None,
        });
        let Some(id) = by_id else {
            return self.search_between(query, &query.terms);
        };
        let Some(ms) = ms_of(id) else {
            return Ok(Vec::new());
        };

        let near = Query {
            from_ms: query.from_ms.max(ms.saturating_sub(ID_BEFORE_MS)),
            to_ms: query.to_ms.min(ms.saturating_add(ID_AFTER_MS)),
            ..query.clone()
        };
        let indexed = query.terms.iter().copied();
        let indexed: Vec<Term<'_>> = indexed.filter(|term| !matches!(term, Term::Id(_))).collect();
        let found = self.search_between(&near, &indexed)?;
        if !found.is_empty() {
            return Ok(found);
        }

        // The record may have been written much later, for example after a restart.
        self.search_between(query, &query.terms)
    }

    /// Searches within the query's time range. Only the `indexed` terms are looked up in the index; all terms
    /// are checked against each candidate.
    fn search_between(&self, query: &Query<'_>, indexed: &[Term<'_>]) -> io::Result<Vec<Line>> {
        let candidates = |index: &Index| {
            let terms = indexed.iter().copied().chain([Term::Outcomes]);
            let terms = terms
                .filter(|term| index.has_outcome_terms || !term.is_of_outcome())
                .filter(|term| index.has_caller_terms || !term.needs_caller_terms());
            index.lines_with(&terms.map(Term::hash).collect::<Vec<_>>())
        };
        let mut search = Search {
            store: self,
            query,
            found: Vec::new(),
            found_bytes: 0,
            read: None,
        };

        let (active, lines) = {
            let active = self.active();
            (active.without_terms(), candidates(&active))
        };
        search.check_lines(&active, &lines)?;

        let closed: Vec<_> = self.closed().values().rev().cloned().collect();
        for segment in closed {
            if query.is_filled(search.found.len(), search.found_bytes) {
                break;
            }
            let is_within = segment.first < query.before
                && segment.earliest_ms <= query.to_ms
                && segment.latest_ms >= query.from_ms;
            if is_within && segment.first != active.first {
                let index = self.index_of(&segment);
                match index.and_then(|index| search.check_lines(&index, &candidates(&index))) {
                    // Retention has just deleted the segment.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    checked => checked?,
                }
            }
        }

        Ok(search.found)
    }
}

/// The time that a UUID of version 7 begins with.
fn ms_of(id: &str) -> Option<u64> {
    if id.len() != 36 {
        return None;
    }
    let digits: String = id.chars().filter(|digit| *digit != '-').take(12).collect();
    u64::from_str_radix(&digits, 16).ok()
}

struct Search<'a> {
    store: &'a Store,
    query: &'a Query<'a>,
    found: Vec<Line>,
    found_bytes: usize,
    /// The block that was read last.
    read: Option<(u64, usize, Lines)>,
}

impl Search<'_> {
    /// Checks these candidate lines of a segment, from the last to the first.
    fn check_lines(&mut self, index: &Index, lines: &[u32]) -> io::Result<()> {
        let query = self.query;
        for line in lines.iter().rev() {
            if query.is_filled(self.found.len(), self.found_bytes) {
                break;
            }

            let block = index.block_of(*line).unwrap_or(0);
            let times = index.blocks.get(block);
            let is_within = times
                .is_some_and(|times| times.earliest_ms <= query.to_ms && times.latest_ms >= query.from_ms);
            if index.first + u64::from(*line) >= query.before || !is_within {
                continue;
            }

            let Some((link, text)) = self.read(index, block, *line)? else {
                continue;
            };
            let is_within = (query.from_ms..=query.to_ms).contains(&link.ms) && link.sequence < query.before;
            if is_within && has_all(&text, &query.terms) {
                self.found_bytes += text.len();
                self.found.push(Line {
                    sequence: link.sequence,
                    ms: link.ms,
                    text,
                });
            }
        }
        Ok(())
    }

    fn read(&mut self, index: &Index, block: usize, line: u32) -> io::Result<Option<(Link, String)>> {
        let is_read = self.read.as_ref().is_some_and(|(first, read, lines)| {
            let has_line = lines.start as usize + lines.bytes.len() >= index.end_of_line(line) as usize;
            (*first, *read) == (index.first, block) && has_line
        });
        if !is_read {
            let lines = self.store.read_block_or_empty(index, block)?;
            self.read = Some((index.first, block, lines));
        }
        let Some((.., lines)) = &self.read else {
            return Ok(None);
        };

        let start = index.starts.get(line as usize).copied().unwrap_or(index.bytes);
        let within = |at: u32| at.saturating_sub(lines.start) as usize;
        let text = lines.bytes.get(within(start)..within(index.end_of_line(line)));
        let text = text.and_then(|text| text.strip_suffix(b"\n"));
        let read = text.and_then(|text| Some((link_of(text)?, String::from_utf8(text.to_vec()).ok()?)));
        Ok(read)
    }
}

/// Whether a record matches all the terms.
fn has_all(text: &str, terms: &[Term<'_>]) -> bool {
    let event: Event<'_> = serde_json::from_str(text).unwrap_or_default();
    terms.iter().all(|term| event.has(*term))
}
