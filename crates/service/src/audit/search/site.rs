//! Collects the next lines of each trail that this site's nodes keep, and of its archive.

use super::NODE_BYTES_MAX;
use crate::audit::Audit;
use crate::audit::automatic::SERVICE;
use kms_domain::vocabulary::{KeyArn, RegionName};
use kms_proto::admin::v1::AuditFilter;
use kms_proto::internal::trail::v1::{
    ArchiveLines, NodeLines, SearchRequest, SearchResponse, SiteLines, SiteQuery, TrailLine, TrailSpan,
};
use kms_replication::AuditSearcher;
use kms_trail::{Event, Query, Term, node_of, previous_writer};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// The limits of each trail's part of a partner's page, all of which must fit into one response between regions.
const PARTNER_BYTES_MAX: u32 = 128 << 10;
const PARTNER_LINES_MAX: u32 = 1_000;

/// How long a partner's page may wait for the archive. The partner waits a little longer.
const PARTNER_ARCHIVE_TIMEOUT: Duration = Duration::from_millis(3_300);

/// A node whose records are searched, and the member that keeps them. They differ for a former node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Source {
    pub(super) node: u64,
    pub(super) holder: u64,
}

impl Source {
    fn request(self, filter: AuditFilter, before: u64, limit: u32, bytes_max: u32) -> (u64, SearchRequest) {
        let request = SearchRequest {
            filter: Some(filter),
            before,
            limit,
            bytes_max: Some(bytes_max),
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

/// Converts a filter to the query of a trail, without limits.
pub(super) fn query_of(filter: &AuditFilter) -> Query<'_> {
    let served_for = filter.served_for.as_deref().map(|region| Term::ServedFor {
        region,
        with_forwarded: !filter.as_account,
    });
    let terms = [
        filter.account_id.as_deref().map(Term::Account),
        filter.resource.as_deref().map(Term::resource),
        filter.resource_type.as_deref().map(Term::ResourceKind),
        filter.event_name.as_deref().map(Term::Name),
        filter.event_source.as_deref().map(Term::Source),
        filter.read_only.map(Term::ReadOnly),
        filter.event_id.as_deref().map(Term::Id),
        filter.failed.map(Term::Failed),
        filter.error_code.as_deref().map(Term::Error),
        filter.request_id.as_deref().map(Term::Request),
        served_for,
    ];
    let seen_by = filter.account_id.as_deref().filter(|_| filter.as_account);
    let of_caller = Term::of_caller(
        filter.user_name.as_deref(),
        filter.access_key_id.as_deref(),
        seen_by,
    );

    Query {
        terms: terms.into_iter().flatten().chain(of_caller).collect(),
        from_ms: ms_of(filter.from.as_ref()).unwrap_or(0),
        to_ms: ms_of(filter.to.as_ref()).unwrap_or(u64::MAX),
        before: u64::MAX,
        limit: usize::MAX,
        bytes_max: usize::MAX,
    }
}

/// Adapts a region's filter to the records of its stand-in, which may name a key by the ARN of the stand-in's copy.
pub(super) fn served_for(mut filter: AuditFilter, region: &str) -> AuditFilter {
    let key = filter
        .resource
        .as_ref()
        .and_then(|arn| arn.parse::<KeyArn>().ok());
    if let Some(key) = key.filter(|key| key.region.as_str() == region) {
        filter.resource = Some(key.key_id.to_string());
    }
    filter.served_for = Some(region.to_owned());
    filter
}

fn ms_of(time: Option<&prost_types::Timestamp>) -> Option<u64> {
    let time = time?;
    let ms = time
        .seconds
        .saturating_mul(1_000)
        .saturating_add(i64::from(time.nanos / 1_000_000));
    Some(u64::try_from(ms).unwrap_or(0))
}

#[tonic::async_trait]
impl AuditSearcher for Audit {
    async fn search_for(&self, region: &RegionName, mut query: SiteQuery) -> SiteLines {
        query.filter = Some(served_for(query.filter.unwrap_or_default(), region.as_str()));
        query.limit = query.limit.clamp(1, PARTNER_LINES_MAX);
        let deadline = Instant::now() + PARTNER_ARCHIVE_TIMEOUT;
        self.search_site(&query, PARTNER_BYTES_MAX, deadline).await
    }
}

impl Audit {
    /// Asks every source for its next lines, of which each returns about `bytes_max` at most.
    pub(super) async fn search_site(
        &self,
        query: &SiteQuery,
        bytes_max: u32,
        deadline: Instant,
    ) -> SiteLines {
        let nodes = Box::pin(self.search_nodes(query, bytes_max)).await;

        let mut archive = Box::pin(self.search_own_archive(query, &nodes, bytes_max, deadline)).await;
        if let Some(archive) = &mut archive {
            Box::pin(self.drop_archived_duplicates(archive, &nodes)).await;
        }

        let is_first_page = query.cursors.is_empty();
        let trails_lost_ms = if is_first_page && query.with_archive && self.archive().is_none() {
            let from_ms = query.filter.as_ref().map_or(0, |filter| query_of(filter).from_ms);
            self.trails_lost_ms(&nodes).filter(|lost_ms| *lost_ms > from_ms)
        } else {
            None
        };
        SiteLines {
            nodes,
            archive,
            trails_lost_ms,
        }
    }

    /// Returns when a restore or a new disk last began a trail, if the retention would still keep earlier records.
    fn trails_lost_ms(&self, nodes: &[NodeLines]) -> Option<u64> {
        let replaced = nodes.iter().filter_map(|answer| {
            let previous = previous_writer(answer.node)?;
            let span = answer.found.as_ref()?.span.filter(|span| span.is_from_start)?;
            nodes
                .iter()
                .all(|other| other.node != previous)
                .then_some(span.since_ms)
        });
        let restored = self
            .node
            .view()
            .state
            .region()
            .and_then(|region| region.restored_at);

        let kept_since_ms = self.clock.now().0.saturating_sub(self.keep_ms);
        replaced
            .chain(restored.map(|time| time.0))
            .max()
            .filter(|ms| *ms > kept_since_ms)
    }

    /// Searches the trails of all members, and then those of former nodes that the members keep.
    async fn search_nodes(&self, query: &SiteQuery, bytes_max: u32) -> Vec<NodeLines> {
        let own = self.writer();
        let others = self
            .members()
            .map(|(writer, _)| writer)
            .filter(|node| *node != own);
        // This node comes first: its search blocks, which must not count against the others' timeouts.
        let members: Vec<u64> = std::iter::once(own).chain(others).collect();
        let sources = members
            .iter()
            .map(|&node| Source { node, holder: node })
            .collect();
        let mut answers = self.search_sources(sources, query, bytes_max).await;

        // Several members may keep a former node's trail. Search the longest copy.
        let mut longest: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        for answer in &answers {
            for (node, last) in answer.found.iter().flat_map(|found| &found.former_nodes) {
                let copy = longest.entry(*node).or_default();
                *copy = (*last, answer.holder).max(*copy);
            }
        }
        let former = longest
            .into_iter()
            .filter(|(node, _)| !members.contains(node))
            .map(|(node, (_, holder))| Source { node, holder })
            .collect();
        answers.extend(self.search_sources(former, query, bytes_max).await);
        answers
    }

    async fn search_sources(
        &self,
        mut sources: Vec<Source>,
        query: &SiteQuery,
        bytes_max: u32,
    ) -> Vec<NodeLines> {
        let filter = query.filter.clone().unwrap_or_default();
        let until_ms = query_of(&filter).to_ms.min(query.until_ms);
        let up_to_start = AuditFilter {
            to: Some(prost_types::Timestamp {
                seconds: i64::try_from(until_ms / 1_000).unwrap_or(i64::MAX),
                nanos: i32::try_from(until_ms % 1_000 * 1_000_000).unwrap_or(0),
            }),
            ..filter.clone()
        };

        sources.retain(|source| !query.skipped_nodes.contains(&source.node));
        let mut requests = Vec::new();
        for source in &sources {
            let before = query.cursors.get(&source.node).copied();
            let filter = if query.cursors.is_empty() || before.is_some() {
                filter.clone()
            } else {
                up_to_start.clone()
            };
            requests.push(source.request(filter, before.unwrap_or(u64::MAX), query.limit, bytes_max));
        }

        let answers = self.search_on(requests).await;
        let answers = sources.into_iter().zip(answers);
        answers
            .map(|(Source { node, holder }, answer)| NodeLines {
                node,
                holder,
                problem: answer.as_ref().err().cloned().unwrap_or_default(),
                found: answer.ok(),
            })
            .collect()
    }

    /// Drops the automatic events of which a node has its own copy.
    async fn drop_archived_duplicates(&self, archive: &mut ArchiveLines, nodes: &[NodeLines]) {
        for archived in std::mem::take(&mut archive.lines) {
            let mut requests = Vec::new();
            if let Some(line) = &archived.line
                && let Some((id, arn)) = automatic(line)
            {
                let filter = AuditFilter {
                    event_id: Some(id),
                    resource: arn,
                    ..AuditFilter::default()
                };
                for NodeLines {
                    node, holder, found, ..
                } in nodes
                {
                    // A trail that began later has no copy, so the lost disks of a whole site cause no such requests.
                    let began_later = |span: TrailSpan| span.is_from_start && span.since_ms > line.ms;
                    if found
                        .as_ref()
                        .is_some_and(|found| !found.span.is_some_and(began_later))
                    {
                        let source = Source {
                            node: *node,
                            holder: *holder,
                        };
                        requests.push(source.request(filter.clone(), u64::MAX, 1, NODE_BYTES_MAX));
                    }
                }
            }

            let copies = self.search_on(requests).await;
            if copies.iter().flatten().all(|answer| answer.lines.is_empty()) {
                archive.lines.push(archived);
            }
        }
    }

    /// Keeps only the oldest copy of each automatic event, which may be on a later page. `unfinished` lists
    /// the sources that have more lines, with the line number below which each continues.
    pub(super) async fn drop_duplicates(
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
                .map(|(source, before)| source.request(filter.clone(), *before, 1, NODE_BYTES_MAX))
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

    /// Searches this node's trail, or its copy of a former node's trail. Blocks on file reads.
    pub(in crate::audit) fn search(&self, request: &SearchRequest) -> io::Result<SearchResponse> {
        let filter = request.filter.clone().unwrap_or_default();
        let wanted = Query {
            before: request.before,
            limit: request.limit as usize,
            bytes_max: request.bytes_max.map_or(usize::MAX, |bytes| bytes as usize),
            ..query_of(&filter)
        };
        // The span comes last, so that it excludes whatever the retention deletes during the search.
        let (found, span) = match request.former_node {
            Some(node) => (self.former.search(node, &wanted)?, self.former.span(node)),
            None => (self.trail.search(&wanted)?, self.trail.span()),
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
            span: span.map(|span| TrailSpan {
                since_ms: span.since_ms,
                until_ms: span.until_ms,
                is_from_start: span.is_from_start,
            }),
        })
    }
}
