//! What became of calls, on all nodes of the region: newest first, each once, whatever is written meanwhile.

use super::Audit;
use kms_domain::vocabulary::Timestamp;
use kms_proto::admin::v1::AuditFilter;
use kms_proto::internal::trail::v1::{SearchRequest, TrailLine};
use kms_trail::{Term, Wanted};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Where a listing goes on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// When it began, for nodes that were silent then. Of others the numbers of lines say what is written later: their clocks may have been ahead.
    until_ms: u64,
    /// Of each node the line before which it goes on.
    given: BTreeMap<u64, u64>,
    /// Nodes that were named as silent.
    named: BTreeSet<u64>,
}

impl Position {
    /// The beginning of a listing.
    pub(crate) fn now(now: Timestamp) -> Self {
        Self {
            until_ms: now.0,
            ..Self::default()
        }
    }

    /// For a marker.
    pub(crate) fn to_text(&self) -> String {
        let given = self.given.iter().map(|(node, line)| format!(" {node}:{line}"));
        let named = self.named.iter().map(|node| format!(" {node}!"));
        std::iter::once(self.until_ms.to_string())
            .chain(given)
            .chain(named)
            .collect()
    }

    /// What [`Position::to_text`] has made.
    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let mut parts = text.split(' ');
        let mut position = Self {
            until_ms: parts.next()?.parse().ok()?,
            ..Self::default()
        };
        for part in parts {
            match part.strip_suffix('!') {
                Some(node) => drop(position.named.insert(node.parse().ok()?)),
                None => {
                    let (node, line) = part.split_once(':')?;
                    position.given.insert(node.parse().ok()?, line.parse().ok()?);
                }
            }
        }
        Some(position)
    }
}

/// A part of a listing.
pub(crate) struct Page {
    /// Each with its node, newest first.
    pub(crate) events: Vec<(u64, TrailLine)>,
    /// Where it goes on, unless it has ended.
    pub(crate) next: Option<Position>,
    /// Nodes that could not be asked, and why; each in the first part that lacks its events.
    pub(crate) silent: Vec<(u64, String)>,
}

/// What a filter asks for.
pub(crate) fn terms_of(filter: &AuditFilter) -> Vec<Term<'_>> {
    let terms = [
        filter.account_id.as_deref().map(Term::Account),
        filter.user_name.as_deref().map(Term::UserName),
        filter.access_key_id.as_deref().map(Term::AccessKey),
        filter.resource.as_deref().map(Term::Resource),
        filter.resource_type.as_deref().map(Term::ResourceKind),
        filter.event_name.as_deref().map(Term::Name),
        filter.event_source.as_deref().map(Term::Source),
        filter.read_only.map(Term::ReadOnly),
        filter.event_id.as_deref().map(Term::Id),
    ];
    terms.into_iter().flatten().collect()
}

fn ms_of(time: Option<&prost_types::Timestamp>) -> Option<u64> {
    let time = time?;
    let ms = time
        .seconds
        .saturating_mul(1_000)
        .saturating_add(i64::from(time.nanos / 1_000_000));
    Some(u64::try_from(ms).unwrap_or(0))
}

/// Merges the lines of nodes. Each node's keep their order, however its clock went: a listing goes on behind the last that it gave.
fn newest_first(lines: Vec<(u64, TrailLine)>) -> Vec<(u64, TrailLine)> {
    let mut earliest = BTreeMap::new();
    let timed = lines.into_iter().map(|(node, line)| {
        let ms = earliest.entry(node).or_insert(line.ms);
        *ms = line.ms.min(*ms);
        (std::cmp::Reverse(*ms), (node, line))
    });
    let mut timed: Vec<_> = timed.collect();
    timed.sort_by_key(|(ms, _)| *ms);
    timed.into_iter().map(|(_, line)| line).collect()
}

impl Audit {
    /// The next part of a listing.
    pub(crate) async fn look_up(&self, filter: &AuditFilter, position: &Position, limit: u32) -> Page {
        let until = ms_of(filter.to.as_ref())
            .unwrap_or(u64::MAX)
            .min(position.until_ms);
        let seconds = i64::try_from(until / 1_000).unwrap_or(i64::MAX);
        let mut until_it_began = filter.clone();
        until_it_began.to = Some(prost_types::Timestamp {
            seconds,
            nanos: i32::try_from(until % 1_000 * 1_000_000).unwrap_or(0),
        });
        let ask = |node| SearchRequest {
            filter: Some(
                match position.given.is_empty() || position.given.contains_key(&node) {
                    true => filter.clone(),
                    false => until_it_began.clone(),
                },
            ),
            before: position.given.get(&node).copied().unwrap_or(u64::MAX),
            limit,
        };
        let answers = self.ask_all(ask).await;
        let mut page = Page {
            events: Vec::new(),
            next: None,
            silent: Vec::new(),
        };
        let mut next = position.clone();
        let mut has_more = false;
        for (node, answer) in answers {
            match answer {
                Ok(lines) => {
                    let behind_newest = lines
                        .first()
                        .map_or(0, |newest| newest.sequence.saturating_add(1));
                    next.given.insert(node, behind_newest);
                    has_more |= lines.len() >= limit as usize;
                    page.events.extend(lines.into_iter().map(|line| (node, line)));
                }
                Err(problem) => {
                    if next.named.insert(node) {
                        page.silent.push((node, problem));
                    }
                }
            }
        }
        page.events = newest_first(page.events);
        has_more |= page.events.len() > limit as usize;
        page.events.truncate(limit as usize);
        for (node, line) in &page.events {
            let given = next.given.entry(*node).or_insert(line.sequence);
            *given = line.sequence.min(*given);
        }
        page.next = has_more.then_some(next);
        page
    }

    /// Looks into this node's trail. Reads files.
    pub(super) fn search(&self, asked: &SearchRequest) -> io::Result<Vec<TrailLine>> {
        let filter = asked.filter.clone().unwrap_or_default();
        let found = self.trail.search(&Wanted {
            terms: terms_of(&filter),
            from_ms: ms_of(filter.from.as_ref()).unwrap_or(0),
            to_ms: ms_of(filter.to.as_ref()).unwrap_or(u64::MAX),
            before: asked.before,
            limit: asked.limit as usize,
        })?;
        let lines = found.into_iter().map(|line| TrailLine {
            sequence: line.sequence,
            ms: line.ms,
            text: line.text,
        });
        Ok(lines.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::{Position, TrailLine, newest_first};

    #[test]
    fn a_clock_that_went_back_lets_no_line_pass_another_of_its_node() {
        let lines = [(1, 9, 50), (1, 8, 90), (1, 7, 10), (2, 4, 70), (2, 3, 30)];
        let lines = lines.map(|(node, sequence, ms)| {
            (
                node,
                TrailLine {
                    sequence,
                    ms,
                    text: String::new(),
                },
            )
        });
        let order: Vec<u64> = newest_first(lines.into())
            .iter()
            .map(|(_, line)| line.sequence)
            .collect();
        assert_eq!(order, [4, 9, 8, 3, 7]);
    }

    #[test]
    fn a_position_is_read_as_it_was_written() {
        let position = Position {
            until_ms: 1_766_000_000_000,
            given: [(1, 70), (3, 9)].into(),
            named: [2].into(),
        };
        let text = position.to_text();
        assert_eq!(text, "1766000000000 1:70 3:9 2!");
        assert_eq!(Position::from_text(&text), Some(position));
        for hostile in ["", "x", "1 2", "1 2:", "1 :3", "1 !", "1 2:3:4"] {
            assert_eq!(Position::from_text(hostile), None, "{hostile}");
        }
    }
}
