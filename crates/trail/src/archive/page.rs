//! Searches an archive one page at a time, for the lines that the nodes no longer have.

use super::catalog::names_in;
use super::name::times_of;
use super::search::matching;
use super::source::Reader;
use super::{Catalog, Found, Name, Source, Stream};
use crate::{Query, Term};
use std::collections::{BTreeMap, BTreeSet};

/// The place of a line in the order of a search. Every copy of a line has the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The time at which the line was written, in milliseconds since the Unix epoch.
    pub ms: u64,
    /// The node that wrote it.
    pub node: u64,
    /// Its number in that node's trail.
    pub sequence: u64,
}

impl Place {
    /// The place above all lines.
    pub const TOP: Self = Self::above(u64::MAX);

    /// Returns the place between the lines of `ms` and all later ones.
    const fn above(ms: u64) -> Self {
        Self {
            ms,
            node: u64::MAX,
            sequence: u64::MAX,
        }
    }
}

impl Found {
    const fn place(&self) -> Place {
        Place {
            ms: self.ms,
            node: self.node,
            sequence: self.sequence,
        }
    }
}

/// The criteria of one page.
pub struct PageQuery<'a> {
    /// The terms, the time range and the limits. `before` is not used.
    pub query: Query<'a>,
    /// Only lines below this place match.
    pub floor: Place,
    /// Whether a node has all lines of a stream between two times. Those are skipped.
    pub is_held: &'a (dyn Fn(&Stream, u64, u64) -> bool + Sync),
    /// Whether the page should end, however few lines it has.
    pub is_late: &'a (dyn Fn() -> bool + Sync),
}

/// The next lines of an archive.
#[derive(Debug, Default)]
pub struct Page {
    /// The lines, newest first.
    pub found: Vec<Found>,
    /// The place down to which the archive was searched, or `None` if it has no further lines.
    pub reached: Option<Place>,
    /// The objects and incarnations that were skipped, each with the reason.
    pub problems: BTreeSet<String>,
}

/// Returns the next lines below the query's floor. A page always reaches lower than that floor.
///
/// # Errors
/// Fails if the archive cannot be reached, or an object is in cold storage. `page` then has what was found so far.
pub async fn search_page<S: Source>(
    source: &S,
    catalog: &Catalog,
    wanted: &PageQuery<'_>,
    page: &mut Page,
) -> Result<(), S::Error> {
    let mut search = Search {
        wanted,
        terms: [wanted.query.terms.as_slice(), &[Term::Outcomes]].concat(),
        found: BTreeSet::new(),
        found_bytes: 0,
        dropped: false,
        problems: BTreeSet::new(),
    };
    let unread = search.run(source, catalog).await;

    let lowest = search.found.first().map(Found::place).filter(|_| search.dropped);
    let unread_place = unread.as_ref().ok().and_then(|ms| ms.map(Place::above));
    page.reached = lowest.max(unread_place);
    page.found = search.found.into_iter().rev().collect();
    page.found.retain(|found| Some(found.place()) >= page.reached);
    page.problems = search.problems;
    unread.map(drop)
}

struct Search<'a> {
    wanted: &'a PageQuery<'a>,
    terms: Vec<Term<'a>>,
    /// The newest matches. A line that was uploaded twice appears once.
    found: BTreeSet<Found>,
    found_bytes: usize,
    /// Whether older matches have been dropped at the limits.
    dropped: bool,
    problems: BTreeSet<String>,
}

impl Search<'_> {
    /// Reads objects, newest first. Returns the time of the newest line that it may have left unread.
    async fn run<S: Source>(&mut self, source: &S, catalog: &Catalog) -> Result<Option<u64>, S::Error> {
        for ((end_ms, hour), streams) in self.hours(catalog).into_iter().rev() {
            if self.may_stop_above(end_ms) {
                return Ok(Some(end_ms));
            }

            let mut objects = Vec::new();
            for stream in streams {
                for name in names_in(source, stream, hour).await? {
                    if name.lines > 0 && self.needs(stream, name.earliest_ms, name.until_ms) {
                        objects.push((stream, name));
                    }
                }
            }
            objects.sort_by_key(|(_, name)| std::cmp::Reverse(name.until_ms));

            let mut reader = Reader::new(source, objects);
            while let Some((stream, name, object)) = reader.read().await? {
                match object.and_then(|object| catalog.accept(stream, object)) {
                    Ok(object) => object.lines().for_each(|line| self.check(stream, line)),
                    Err(problem) => drop(self.problems.insert(format!("{}: {problem}", stream.path(&name)))),
                }
                if let Some(&Name { until_ms, .. }) = reader.peek()
                    && self.may_stop_above(until_ms)
                {
                    return Ok(Some(until_ms));
                }
            }
        }
        Ok(None)
    }

    /// Returns the streams that must be listed in each hour, by the hour's end and name.
    fn hours<'c>(&mut self, catalog: &'c Catalog) -> BTreeMap<(u64, &'c str), Vec<&'c Stream>> {
        let untrusted: BTreeSet<&str> = catalog.untrusted().map(|(incarnation, _)| incarnation).collect();
        let mut needed: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (stream, hours) in &catalog.hours {
            for hour in hours {
                let Some((_, end_ms)) =
                    times_of(hour).filter(|(start, end)| self.needs(stream, *start, *end))
                else {
                    continue;
                };
                // Anyone who can write to the store could have forged such records.
                if untrusted.contains(stream.incarnation.as_str()) {
                    self.problems.insert(format!(
                        "the key of the incarnation {} is not known to be the region's, so only `--archive` shows its records",
                        stream.incarnation
                    ));
                    break;
                }
                needed.entry((end_ms, hour.as_str())).or_default().push(stream);
            }
        }
        needed
    }

    /// Whether the lines of a stream between two times can be part of the page.
    fn needs(&self, stream: &Stream, earliest_ms: u64, latest_ms: u64) -> bool {
        let PageQuery {
            query,
            floor,
            is_held,
            ..
        } = self.wanted;
        let earliest_ms = earliest_ms.max(query.from_ms);
        let latest_ms = latest_ms.min(query.to_ms).min(floor.ms);
        earliest_ms <= latest_ms && !is_held(stream, earliest_ms, latest_ms)
    }

    fn check(&mut self, stream: &Stream, line: &[u8]) {
        let query = &self.wanted.query;
        let Some((found, _)) = matching(line, query, &self.terms) else {
            return;
        };
        // Once lines have been dropped, the page ends above them.
        let is_too_old = self.dropped && self.found.first().is_some_and(|lowest| found < *lowest);
        if is_too_old || found.place() >= self.wanted.floor || !self.needs(stream, found.ms, found.ms) {
            return;
        }

        let bytes = found.text.len();
        if self.found.insert(found) {
            self.found_bytes += bytes;
        }
        while self.found.len() > 1 && (self.found.len() > query.limit || self.found_bytes > query.bytes_max) {
            self.found_bytes -= self.found.pop_first().map_or(0, |oldest| oldest.text.len());
            self.dropped = true;
        }
    }

    /// Whether the page may end although lines up to `unread_ms` have not been read.
    fn may_stop_above(&self, unread_ms: u64) -> bool {
        let is_full = (self.dropped || self.found.len() >= self.wanted.query.limit)
            && self.found.first().is_some_and(|lowest| lowest.ms > unread_ms);
        let has_advanced = unread_ms < self.wanted.floor.ms;
        is_full || (has_advanced && (self.wanted.is_late)())
    }
}
