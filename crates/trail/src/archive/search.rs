//! Searches an archive, newest first. It has no index, so a search reads every object in its time range.

use super::catalog::names_in;
use super::name::hour_of;
use super::source::Reader;
use super::{Catalog, Name, Source, Stream};
use crate::{Event, Query, Term, link_of};
use std::collections::BTreeSet;

/// A record that a search has found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Found {
    /// The time at which the line was written, in milliseconds since the Unix epoch.
    pub ms: u64,
    /// The node that wrote it.
    pub node: u64,
    /// Its number in that node's trail.
    pub sequence: u64,
    /// The line's JSON.
    pub text: String,
}

/// Passes up to `query.limit` records to `on_found`, a few at a time and newest first. `query.before` and
/// `query.bytes_max` are not used. Returns the problem of each object that was skipped because it is not intact.
///
/// # Errors
/// Fails if the archive cannot be reached, or `on_found` fails.
pub async fn search<S: Source>(
    source: &S,
    catalog: &Catalog,
    query: &Query<'_>,
    mut on_found: impl FnMut(Vec<Found>) -> Result<(), S::Error>,
) -> Result<Vec<String>, S::Error> {
    let wanted = hour_of(query.from_ms)..=hour_of(query.to_ms);
    let hours = catalog.hours.values().flatten();
    let hours: BTreeSet<&String> = hours.filter(|hour| wanted.contains(*hour)).collect();
    let terms = [query.terms.as_slice(), &[Term::Outcomes]].concat();

    let mut remaining = query.limit;
    let mut problems = Vec::new();
    // Every node records an automatic event, under the same id.
    let mut automatic = BTreeSet::new();
    for hour in hours.into_iter().rev() {
        let objects = objects_in(source, catalog, hour, query).await?;
        let mut reader = Reader::new(source, objects);
        // Matches wait here until no unread object can have a newer one. A line that was uploaded twice
        // appears once.
        let mut waiting = BTreeSet::new();
        while let Some((stream, name, object)) = reader.read().await? {
            match object.and_then(|object| catalog.accept(stream, object)) {
                Ok(object) => {
                    let lines = object.lines();
                    let matches = lines.filter_map(|line| matching(line, query, &terms));
                    for (found, automatic_id) in matches {
                        if automatic_id.is_none_or(|id| automatic.insert(id)) {
                            waiting.insert(found);
                        }
                    }
                }
                Err(problem) => problems.push(format!("{}: {problem}", stream.path(&name))),
            }

            let unread_ms = reader.peek().map(|name| name.until_ms);
            let mut found = Vec::new();
            while found.len() < remaining && waiting.last().is_some_and(|last| Some(last.ms) > unread_ms) {
                found.extend(waiting.pop_last());
            }
            remaining -= found.len();
            on_found(found)?;
            if remaining == 0 {
                return Ok(problems);
            }
        }
    }

    Ok(problems)
}

/// Lists the objects of one hour that may have lines in the query's time range, newest first.
async fn objects_in<'c, S: Source>(
    source: &S,
    catalog: &'c Catalog,
    hour: &String,
    query: &Query<'_>,
) -> Result<Vec<(&'c Stream, Name)>, S::Error> {
    let mut objects = Vec::new();
    for (stream, hours) in &catalog.hours {
        if hours.binary_search(hour).is_ok() {
            let names = names_in(source, stream, hour).await?;
            objects.extend(names.into_iter().map(|name| (stream, name)));
        }
    }

    objects.retain(|(_, name)| {
        name.lines > 0 && name.earliest_ms <= query.to_ms && name.until_ms >= query.from_ms
    });
    objects.sort_by_key(|(_, name)| std::cmp::Reverse(name.until_ms));
    Ok(objects)
}

/// Returns a line that has all `terms`, with its event id if it is an automatic event.
pub(super) fn matching(
    line: &[u8],
    query: &Query<'_>,
    terms: &[Term<'_>],
) -> Option<(Found, Option<String>)> {
    let link = link_of(line).filter(|link| (query.from_ms..=query.to_ms).contains(&link.ms))?;
    let text = std::str::from_utf8(line).ok()?;
    let event: Event<'_> = serde_json::from_str(text).ok()?;
    if !terms.iter().all(|term| event.has(*term)) {
        return None;
    }

    let found = Found {
        ms: link.ms,
        node: link.node,
        sequence: link.sequence,
        text: text.to_owned(),
    };
    Some((found, event.is_automatic().then(|| event.event_id.to_string())))
}
