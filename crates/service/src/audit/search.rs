//! Searches the audit trails of all nodes in the region. Pages list events newest first, without gaps or
//! duplicates, even while new records are written.

use super::Audit;
use super::automatic::SERVICE;
use kms_domain::vocabulary::Timestamp;
use kms_proto::admin::v1::AuditFilter;
use kms_proto::internal::trail::v1::{SearchRequest, SearchResponse, TrailLine};
use kms_trail::{Event, Query, Term, node_of};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// The most search rounds for one page. Later rounds refill the page after duplicates were dropped.
const ROUNDS_MAX: usize = 4;

/// Each node's part of a page ends with the record that reaches this size. Callers can cause records of over 100 KB.
const NODE_BYTES_MAX: u32 = 2 << 20;

/// The position at which a paginated search continues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Position {
    /// When the search began. This bounds the results of nodes that were unreachable then. Other nodes are
    /// bounded by line number, because their clocks may have been ahead.
    until_ms: u64,
    /// For each node, the line number below which the search continues.
    cursors: BTreeMap<u64, u64>,
    /// The nodes that an earlier page has already reported as unreachable.
    reported_unreachable: BTreeSet<u64>,
}

impl Position {
    /// Returns the position for a search that starts at `now`.
    pub fn now(now: Timestamp) -> Self {
        Self {
            until_ms: now.0,
            ..Self::default()
        }
    }

    /// Encodes the position for use in a pagination marker.
    pub fn to_text(&self) -> String {
        let cursors = self.cursors.iter().map(|(node, line)| format!(" {node}:{line}"));
        let reported_unreachable = self.reported_unreachable.iter().map(|node| format!(" {node}!"));
        std::iter::once(self.until_ms.to_string())
            .chain(cursors)
            .chain(reported_unreachable)
            .collect()
    }

    /// Parses the output of [`Position::to_text`].
    pub fn from_text(text: &str) -> Option<Self> {
        let mut parts = text.split(' ');
        let mut position = Self {
            until_ms: parts.next()?.parse().ok()?,
            ..Self::default()
        };
        for part in parts {
            match part.strip_suffix('!') {
                Some(node) => drop(position.reported_unreachable.insert(node.parse().ok()?)),
                None => {
                    let (node, line) = part.split_once(':')?;
                    position.cursors.insert(node.parse().ok()?, line.parse().ok()?);
                }
            }
        }
        Some(position)
    }
}

/// One page of search results.
pub struct Page {
    /// The events, newest first, each with the id of the node that recorded it.
    pub events: Vec<(u64, TrailLine)>,
    /// The position of the next page, or `None` on the last page.
    pub next: Option<Position>,
    /// The nodes that could not be searched, with the reason. Each is reported once, on the first page that
    /// lacks its events.
    pub silent: Vec<(u64, String)>,
}

/// A node whose records are searched, and the member that keeps them. They differ for a former node.
#[derive(Debug, Clone, Copy)]
struct Source {
    node: u64,
    holder: u64,
}

impl Source {
    fn request(self, filter: AuditFilter, before: u64, limit: u32) -> (u64, SearchRequest) {
        let request = SearchRequest {
            filter: Some(filter),
            before,
            limit,
            bytes_max: Some(NODE_BYTES_MAX),
            former_node: (self.node != self.holder).then_some(self.node),
        };
        (self.holder, request)
    }
}

/// Returns the id of an automatic event, of which each node has a copy, and its key if it has one.
fn automatic(line: &TrailLine) -> Option<(String, Option<String>)> {
    let text = Some(&line.text).filter(|text| text.contains(SERVICE))?;
    let event = serde_json::from_str::<Event<'_>>(text)
        .ok()
        .filter(Event::is_automatic)?;
    Some((
        event.event_id.to_string(),
        event.resources.first().map(|key| key.arn.to_string()),
    ))
}

/// Converts a filter to index terms.
fn terms_of(filter: &AuditFilter) -> Vec<Term<'_>> {
    let terms = [
        filter.account_id.as_deref().map(Term::Account),
        filter.user_name.as_deref().map(Term::UserName),
        filter.access_key_id.as_deref().map(Term::AccessKey),
        filter.resource.as_deref().map(Term::resource),
        filter.resource_type.as_deref().map(Term::ResourceKind),
        filter.event_name.as_deref().map(Term::Name),
        filter.event_source.as_deref().map(Term::Source),
        filter.read_only.map(Term::ReadOnly),
        filter.event_id.as_deref().map(Term::Id),
        filter.failed.map(Term::Failed),
        filter.error_code.as_deref().map(Term::Error),
        filter.request_id.as_deref().map(Term::Request),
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

/// Merges the nodes' lines by time, newest first. Each node's lines keep their order even if its clock went
/// backwards, because the next page continues from that node's last returned line.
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
    /// Returns the page of at most `limit` events that starts at `position`.
    pub async fn search_region(&self, filter: &AuditFilter, position: &Position, limit: u32) -> Page {
        let mut page = self.next_lines(filter, position, limit).await;
        for _ in 1..ROUNDS_MAX {
            let remaining = limit.saturating_sub(u32::try_from(page.events.len()).unwrap_or(limit));
            let bytes: usize = page.events.iter().map(|(_, line)| line.text.len()).sum();
            let has_room = remaining > 0 && bytes < NODE_BYTES_MAX as usize;
            // Stop if a node is unreachable: each further round would wait for it again.
            let Some(next) = page
                .next
                .as_ref()
                .filter(|next| has_room && next.reported_unreachable.is_empty())
            else {
                break;
            };
            let more = self.next_lines(filter, next, remaining).await;
            page.events.extend(more.events);
            (page.next, page.silent) = (more.next, more.silent);
        }
        page
    }

    /// Searches the trails of all members, and then those of former nodes that the members keep.
    async fn search_all(
        &self,
        build_request: impl Fn(Source) -> (u64, SearchRequest),
    ) -> Vec<(Source, Result<SearchResponse, String>)> {
        let own = self.writer();
        let others = self.members().map(|(writer, _)| writer);
        // This node comes first: its search blocks, which must not count against the others' timeouts.
        let members = std::iter::once(own).chain(others.filter(|node| *node != own));
        let mut sources: Vec<Source> = members.map(|node| Source { node, holder: node }).collect();
        let mut answers = self
            .search_on(sources.iter().copied().map(&build_request).collect())
            .await;

        // Several members may keep a former node's trail. Search the longest copy.
        let mut longest: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        for (source, answer) in sources.iter().zip(&answers) {
            for (node, last) in answer.iter().flat_map(|answer| &answer.former_nodes) {
                let copy = longest.entry(*node).or_default();
                *copy = (*last, source.holder).max(*copy);
            }
        }
        longest.retain(|node, _| sources.iter().all(|member| member.node != *node));
        let former: Vec<Source> = longest
            .into_iter()
            .map(|(node, (_, holder))| Source { node, holder })
            .collect();
        answers.extend(
            self.search_on(former.iter().copied().map(&build_request).collect())
                .await,
        );

        sources.extend(former);
        sources.into_iter().zip(answers).collect()
    }

    /// Keeps only the oldest copy of each automatic event, which may be on a later page. `unfinished` lists
    /// the sources that have more lines, with the line number below which each continues.
    async fn drop_duplicates(
        &self,
        events: &mut Vec<(u64, TrailLine)>,
        filter: &AuditFilter,
        unfinished: &[(Source, u64)],
    ) {
        let mut copies: BTreeMap<_, Vec<(usize, u64)>> = BTreeMap::new();
        for (index, (node, line)) in events.iter().enumerate() {
            if let Some(event) = automatic(line) {
                copies.entry(event).or_default().push((index, *node));
            }
        }

        let mut dropped = BTreeSet::new();
        for ((id, arn), mut copies) in copies {
            let filter = AuditFilter {
                event_id: Some(id),
                resource: arn.or_else(|| filter.resource.clone()),
                read_only: Some(false),
                ..filter.clone()
            };
            let lacking = unfinished
                .iter()
                .filter(|(source, _)| copies.iter().all(|(_, node)| *node != source.node));
            let requests: Vec<_> = lacking
                .map(|(source, before)| source.request(filter.clone(), *before, 1))
                .collect();
            let later = self.search_on(requests).await;

            // Unless a later page has an older copy, the last one on this page is spared.
            if later.iter().flatten().all(|answer| answer.lines.is_empty()) {
                copies.pop();
            }
            dropped.extend(copies.into_iter().map(|(index, _)| index));
        }

        let mut indexes = 0..;
        events.retain(|_| indexes.next().is_some_and(|index| !dropped.contains(&index)));
    }

    /// Asks every source for its next `limit` lines after `position`.
    async fn search_from(
        &self,
        filter: &AuditFilter,
        position: &Position,
        limit: u32,
    ) -> Vec<(Source, Result<SearchResponse, String>)> {
        let until = ms_of(filter.to.as_ref())
            .unwrap_or(u64::MAX)
            .min(position.until_ms);
        let seconds = i64::try_from(until / 1_000).unwrap_or(i64::MAX);
        let mut up_to_start = filter.clone();
        up_to_start.to = Some(prost_types::Timestamp {
            seconds,
            nanos: i32::try_from(until % 1_000 * 1_000_000).unwrap_or(0),
        });

        let build_request = |source: Source| {
            let before = position.cursors.get(&source.node).copied();
            let filter = if position.cursors.is_empty() || before.is_some() {
                filter.clone()
            } else {
                up_to_start.clone()
            };
            source.request(filter, before.unwrap_or(u64::MAX), limit)
        };
        self.search_all(build_request).await
    }

    /// Fetches the next `limit` lines, and drops the duplicate events among them.
    async fn next_lines(&self, filter: &AuditFilter, position: &Position, limit: u32) -> Page {
        let answers = self.search_from(filter, position, limit).await;

        let mut page = Page {
            events: Vec::new(),
            next: None,
            silent: Vec::new(),
        };
        let mut next = position.clone();
        let mut answered = Vec::new();
        let mut last_lines = Vec::new();
        for (source, answer) in answers {
            let node = source.node;
            match answer {
                Ok(SearchResponse { lines, is_full, .. }) => {
                    let is_full = is_full || lines.len() >= limit as usize;
                    if is_full && let Some(last) = lines.last() {
                        last_lines.push((node, last.sequence));
                    }
                    let behind_newest = lines
                        .first()
                        .map_or(0, |newest| newest.sequence.saturating_add(1));
                    next.cursors.insert(node, behind_newest);
                    answered.push((source, lines.len(), is_full));
                    page.events.extend(lines.into_iter().map(|line| (node, line)));
                }
                Err(problem) => {
                    let is_first_report = next.reported_unreachable.insert(node);
                    if is_first_report {
                        page.silent.push((node, problem));
                    }
                }
            }
        }

        page.events = newest_first(page.events);
        // A node with further lines may have one that is newer than those which follow its last.
        let end = page
            .events
            .iter()
            .position(|(node, line)| last_lines.contains(&(*node, line.sequence)));
        page.events
            .truncate(end.map_or(usize::MAX, |end| end + 1).min(limit as usize));

        for (node, line) in &page.events {
            let cursor = next.cursors.entry(*node).or_insert(line.sequence);
            *cursor = line.sequence.min(*cursor);
        }
        let unfinished = answered.into_iter().filter_map(|(source, found, is_full)| {
            let taken = page
                .events
                .iter()
                .filter(|(node, _)| *node == source.node)
                .count();
            let before = *next.cursors.get(&source.node)?;
            (is_full || found > taken).then_some((source, before))
        });
        let unfinished: Vec<(Source, u64)> = unfinished.collect();

        self.drop_duplicates(&mut page.events, filter, &unfinished).await;

        page.next = (!unfinished.is_empty()).then_some(next);
        page
    }

    /// Searches this node's trail, or its copy of a former node's trail. Blocks on file reads.
    pub(super) fn search(&self, request: &SearchRequest) -> io::Result<SearchResponse> {
        let filter = request.filter.clone().unwrap_or_default();
        let wanted = Query {
            terms: terms_of(&filter),
            from_ms: ms_of(filter.from.as_ref()).unwrap_or(0),
            to_ms: ms_of(filter.to.as_ref()).unwrap_or(u64::MAX),
            before: request.before,
            limit: request.limit as usize,
            bytes_max: request.bytes_max.map_or(usize::MAX, |bytes| bytes as usize),
        };
        let found = match request.former_node {
            Some(node) => self.former.search(node, &wanted)?,
            None => self.trail.search(&wanted)?,
        };
        let is_full = wanted.is_filled_by(&found);
        let lines = found.into_iter().map(|line| TrailLine {
            sequence: line.sequence,
            ms: line.ms,
            text: line.text,
        });
        let former = self
            .former_trails()
            .into_iter()
            .filter(|trail| node_of(*trail) == *trail);
        Ok(SearchResponse {
            lines: lines.collect(),
            is_full,
            former_nodes: former.map(|node| (node, self.former.last(node))).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Position, TrailLine, newest_first};

    #[test]
    fn merge_keeps_each_nodes_order_when_its_clock_went_back() {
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
    fn position_round_trips_and_rejects_malformed_text() {
        let position = Position {
            until_ms: 1_766_000_000_000,
            cursors: [(1, 70), (3, 9)].into(),
            reported_unreachable: [2].into(),
        };
        let text = position.to_text();
        assert_eq!(text, "1766000000000 1:70 3:9 2!");
        assert_eq!(Position::from_text(&text), Some(position));
        for hostile in ["", "x", "1 2", "1 2:", "1 :3", "1 !", "1 2:3:4"] {
            assert_eq!(Position::from_text(hostile), None, "{hostile}");
        }
    }
}
