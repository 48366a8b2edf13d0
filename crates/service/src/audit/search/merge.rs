//! Makes one page of the answers of several sites, each of which has several trails and an archive.
//!
//! A source with further lines may have one that is newer than another source's. The page therefore ends at the
//! highest place that any unfinished source has reached.

use super::position::{OWN_SITE, Position, place_of};
use super::site::Source;
use super::{Gap, Page};
use kms_proto::internal::trail::v1::{ArchiveLines, NodeLines, SiteLines, TrailLine};
use kms_trail::archive::Place;
use std::collections::BTreeSet;

/// The next lines of one site.
pub(super) struct Answer {
    pub(super) site: String,
    pub(super) lines: SiteLines,
    /// Why its nodes could not be asked.
    pub(super) problem: Option<String>,
}

impl Answer {
    pub(super) fn new(site: &str, lines: SiteLines) -> Self {
        Self {
            site: site.to_owned(),
            lines,
            problem: None,
        }
    }
}

struct Candidate {
    place: Place,
    /// The site whose node has the line, or `None` for a line of an archive.
    site: Option<String>,
    line: TrailLine,
}

struct Merge {
    limit: usize,
    next: Position,
    gaps: Vec<(String, Gap)>,
    candidates: Vec<Candidate>,
    /// The highest place that an unfinished source has reached.
    bound: Option<Place>,
    /// This site's sources, each with whether it has more lines than it has returned.
    own_sources: Vec<(Source, bool)>,
}

/// Returns the page, and this site's sources that have more lines, each with the line number below which it continues.
pub(super) fn merge(
    position: &Position,
    answers: Vec<Answer>,
    limit: usize,
    with_archive: bool,
) -> (Page, Vec<(Source, u64)>) {
    let mut merge = Merge {
        limit,
        next: position.clone(),
        gaps: Vec::new(),
        candidates: Vec::new(),
        bound: None,
        own_sources: Vec::new(),
    };
    for answer in answers {
        merge.add_site(answer);
    }
    merge.finish(with_archive)
}

impl Merge {
    fn add_site(&mut self, Answer { site, lines, problem }: Answer) {
        if let Some(problem) = problem {
            self.next.sites.entry(site.clone()).or_default().is_down = true;
            self.gaps.push((site.clone(), Gap::Site(problem)));
        }
        if let Some(ms) = lines.trails_lost_ms {
            let time = jiff::Timestamp::from_second(i64::try_from(ms.div_ceil(1_000)).unwrap_or(i64::MAX));
            self.gaps.push((
                site.clone(),
                Gap::LostTrails(time.unwrap_or(jiff::Timestamp::MAX)),
            ));
        }

        // The archive also has the changes that a node keeps beyond its trail.
        let mut on_nodes = BTreeSet::new();
        for answer in lines.nodes {
            let found = answer.found.iter().flat_map(|found| &found.lines);
            on_nodes.extend(found.map(|line| (answer.node, line.sequence, line.ms)));
            self.add_node(&site, answer);
        }
        if let Some(archive) = lines.archive {
            self.add_archive(&site, archive, &on_nodes);
        }
    }

    fn add_node(&mut self, site: &str, answer: NodeLines) {
        let NodeLines {
            node,
            holder,
            found,
            problem,
        } = answer;
        let next = self.next.sites.entry(site.to_owned()).or_default();
        let Some(found) = found else {
            let is_first_report = next.unreachable.insert(node);
            if is_first_report {
                self.gaps.push((site.to_owned(), Gap::Node(node, problem)));
            }
            return;
        };

        let is_full = found.is_full || found.lines.len() >= self.limit;
        let behind_newest = found
            .lines
            .first()
            .map_or(0, |newest| newest.sequence.saturating_add(1));
        next.cursors.insert(node, behind_newest);
        if site == OWN_SITE {
            self.own_sources.push((Source { node, holder }, is_full));
        }

        // A node's lines keep their order even if its clock went backwards, because the next page continues from
        // its last returned line.
        let mut last: Option<Place> = None;
        for line in found.lines {
            let place = Place {
                ms: last.map_or(line.ms, |last| last.ms.min(line.ms)),
                node,
                sequence: line.sequence,
            };
            last = Some(place);
            let site = Some(site.to_owned());
            self.candidates.push(Candidate { place, site, line });
        }
        self.bound = self.bound.max(last.filter(|_| is_full));
    }

    fn add_archive(&mut self, site: &str, archive: ArchiveLines, on_nodes: &BTreeSet<(u64, u64, u64)>) {
        if archive.has_failed {
            self.next
                .sites
                .entry(site.to_owned())
                .or_default()
                .has_archive_failed = true;
        }
        let problems = archive.problems.into_iter();
        self.gaps
            .extend(problems.map(|problem| (site.to_owned(), Gap::Archive(problem))));
        self.bound = self.bound.max(archive.reached.map(place_of));

        for archived in archive.lines {
            let node = archived.node;
            if let Some(line) = archived
                .line
                .filter(|line| !on_nodes.contains(&(node, line.sequence, line.ms)))
            {
                let place = Place {
                    ms: line.ms,
                    node,
                    sequence: line.sequence,
                };
                self.candidates.push(Candidate {
                    place,
                    site: None,
                    line,
                });
            }
        }
    }

    fn finish(mut self, with_archive: bool) -> (Page, Vec<(Source, u64)>) {
        let mut taken = std::mem::take(&mut self.candidates);
        taken.sort_by_key(|candidate| std::cmp::Reverse(candidate.place));
        let complete = taken.partition_point(|candidate| Some(candidate.place) >= self.bound);
        let left = taken.split_off(complete.min(self.limit));

        if with_archive {
            let end = if complete > self.limit {
                taken.last().map(|last| last.place)
            } else {
                self.bound
            };
            self.next.floor = end.into_iter().chain(self.next.floor).min();
        }
        for Candidate { place, site, .. } in &taken {
            if let Some(site) = site.as_ref().and_then(|site| self.next.sites.get_mut(site)) {
                site.cursors.insert(place.node, place.sequence);
            }
        }

        let has_left = |node| {
            left.iter()
                .any(|line| line.place.node == node && line.site.as_deref() == Some(OWN_SITE))
        };
        let unfinished = self.own_sources.into_iter().filter_map(|(source, is_full)| {
            let before = *self.next.sites.get(OWN_SITE)?.cursors.get(&source.node)?;
            (is_full || has_left(source.node)).then_some((source, before))
        });
        let unfinished = unfinished.collect();

        let has_more = self.bound.is_some() || !left.is_empty();
        let page = Page {
            events: taken
                .into_iter()
                .map(|taken| (taken.place.node, taken.line))
                .collect(),
            next: has_more.then_some(self.next),
            gaps: self.gaps,
        };
        (page, unfinished)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_proto::internal::trail::v1::{ArchivedLine, LinePlace, SearchResponse};

    fn line((sequence, ms): (u64, u64)) -> TrailLine {
        TrailLine {
            sequence,
            ms,
            text: String::new(),
        }
    }

    fn node(node: u64, lines: &[(u64, u64)]) -> NodeLines {
        let found = SearchResponse {
            lines: lines.iter().copied().map(line).collect(),
            ..SearchResponse::default()
        };
        NodeLines {
            node,
            holder: node,
            found: Some(found),
            problem: String::new(),
        }
    }

    fn page_of(lines: SiteLines) -> (Vec<u64>, Option<String>) {
        let (page, _) = merge(&Position::default(), vec![Answer::new(OWN_SITE, lines)], 10, true);
        let sequences = page.events.iter().map(|(_, line)| line.sequence);
        (sequences.collect(), page.next.as_ref().map(Position::to_text))
    }

    #[test]
    fn merge_keeps_each_nodes_order_when_its_clock_went_back() {
        let lines = SiteLines {
            nodes: vec![
                node(1, &[(9, 50), (8, 90), (7, 10)]),
                node(2, &[(4, 70), (3, 30)]),
            ],
            ..SiteLines::default()
        };
        assert_eq!(page_of(lines), (vec![4, 9, 8, 3, 7], None));
    }

    /// The archive has line 8 too, and has been read only down to the time 40.
    #[test]
    fn page_ends_where_the_archive_stopped_and_has_each_line_once() {
        let archived = [(2, (5, 60)), (1, (8, 50))].map(|(node, found)| ArchivedLine {
            node,
            line: Some(line(found)),
        });
        let lines = SiteLines {
            nodes: vec![node(1, &[(9, 70), (8, 50), (7, 10)])],
            archive: Some(ArchiveLines {
                lines: archived.into(),
                reached: Some(LinePlace {
                    ms: 40,
                    node: 0,
                    sequence: 0,
                }),
                ..ArchiveLines::default()
            }),
            trails_lost_ms: None,
        };
        assert_eq!(page_of(lines), (vec![9, 5, 8], Some("0 <40.0.0 1:8".to_owned())));
    }
}
