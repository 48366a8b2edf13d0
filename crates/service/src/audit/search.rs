//! Searches the audit records of a region. Pages list events newest first, without gaps or duplicates, even while new
//! records are written.
//!
//! | Subject | File |
//! |---|---|
//! | Asking one site's nodes | `site.rs` |
//! | The lines that only the archive has | `archived.rs` |
//! | Making one page of all answers | `merge.rs` |
//! | Where the next page begins | `position.rs` |

mod archived;
mod merge;
mod position;
mod site;

pub(super) use archived::ArchiveSearches;
pub use position::Position;

use super::Audit;
use futures_util::future::{join, join_all};
use kms_domain::model::rows::PeerRegion;
use kms_proto::admin::v1::AuditFilter;
use kms_proto::internal::trail::v1::{SiteLines, TrailLine};
use kms_replication::Handle;
use merge::{Answer, merge};
use position::OWN_SITE;
use site::served_for;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The most search rounds for one page. Later rounds refill the page after duplicates were dropped.
const ROUNDS_MAX: usize = 4;

/// No further round begins after this time.
const ROUNDS_DURATION: Duration = Duration::from_millis(750);

/// Each node's part of a page ends with the record that reaches this size. Callers can cause records of over 100 KB.
const NODE_BYTES_MAX: u32 = 2 << 20;

/// How long a page may wait for an archive. The callers of LookupEvents get a response within 5 s.
const CALLER_TIMEOUT: Duration = Duration::from_millis(4_500);
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(12);

/// How long a page waits for a partner.
const PARTNER_TIMEOUT: Duration = Duration::from_millis(3_800);

/// Where a search looks.
#[derive(Clone, Copy)]
pub enum Reach<'a> {
    /// In the trails that this site's nodes keep.
    Nodes,
    /// Also in this site's archive.
    Site,
    /// Also in the records of what these stand-in partners did for this region.
    Region(&'a [Arc<PeerRegion>], &'a Handle),
    /// Only in the archive of a peer, which is in the same location as this site's.
    ArchiveOf(&'a PeerRegion),
}

/// Something that a search could not cover at a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Gap {
    /// A node did not respond, for this reason. The archive lacks its last seconds.
    Node(u64, String),
    /// The whole site did not respond.
    Site(String),
    /// All or part of its archive cannot be read. The reason may name the store's location.
    Archive(String),
    /// The site has no archive, and lost trails with their disks at this time.
    LostTrails(jiff::Timestamp),
}

impl Gap {
    /// Returns a sentence that names what is missing of `site`.
    pub fn describe(&self, site: &str) -> String {
        match self {
            Self::Node(node, problem) => {
                let node = kms_trail::node_id_of(*node);
                format!("node {node} of {site} was not searched: {problem}")
            }
            Self::Site(problem) => format!("the nodes of {site} were not searched: {problem}"),
            Self::Archive(problem) => {
                format!("the audit archive of {site} was not fully searched: {problem}")
            }
            Self::LostTrails(time) => format!(
                "{site} has no audit archive, and may have lost records from before {time} with its disks"
            ),
        }
    }
}

/// One page of search results.
pub struct Page {
    /// The events, newest first, each with the id of the node that recorded it.
    pub events: Vec<(u64, TrailLine)>,
    /// The position of the next page, or `None` on the last page.
    pub next: Option<Position>,
    /// The unsearchable parts, with their sites' names. Each is reported on the first page that lacks its events.
    pub gaps: Vec<(String, Gap)>,
}

impl Audit {
    /// Returns the page of at most `limit` events that starts at `position`. It may be empty although more follow.
    pub async fn search_region(
        &self,
        filter: &AuditFilter,
        position: &Position,
        limit: u32,
        reach: Reach<'_>,
    ) -> Page {
        let started = Instant::now();
        let deadline = match reach {
            Reach::Region(..) => started + CALLER_TIMEOUT,
            _ => started + OPERATOR_TIMEOUT,
        };

        let mut page = Box::pin(self.next_lines(filter, position, limit, reach, deadline)).await;
        for _ in 1..ROUNDS_MAX {
            let remaining = limit.saturating_sub(u32::try_from(page.events.len()).unwrap_or(limit));
            let bytes: usize = page.events.iter().map(|(_, line)| line.text.len()).sum();
            let has_room = remaining > 0 && bytes < NODE_BYTES_MAX as usize;
            let Some(next) = page
                .next
                .as_ref()
                .filter(|_| has_room && started.elapsed() < ROUNDS_DURATION)
            else {
                break;
            };

            let more = Box::pin(self.next_lines(filter, next, remaining, reach, deadline)).await;
            page.events.extend(more.events);
            page.gaps.extend(more.gaps);
            page.next = more.next;
        }
        page
    }

    /// Fetches the next `limit` lines, and drops the duplicate events among them.
    async fn next_lines(
        &self,
        filter: &AuditFilter,
        position: &Position,
        limit: u32,
        reach: Reach<'_>,
        deadline: Instant,
    ) -> Page {
        let with_archive = !matches!(reach, Reach::Nodes);
        let query = position.query(OWN_SITE, filter.clone(), limit, with_archive);
        let answers = match reach {
            Reach::Nodes | Reach::Site => {
                vec![Answer::new(
                    OWN_SITE,
                    self.search_site(&query, NODE_BYTES_MAX, deadline).await,
                )]
            }
            Reach::ArchiveOf(peer) => {
                let query = position.query(peer.name.as_str(), filter.clone(), limit, true);
                let lines = SiteLines {
                    archive: self.search_archive_of(peer, &query, deadline).await,
                    ..SiteLines::default()
                };
                vec![Answer::new(peer.name.as_str(), lines)]
            }
            Reach::Region(partners, replication) => {
                let asked = partners.iter().map(|partner| {
                    self.ask_partner((partner, replication), filter, position, limit, deadline)
                });
                // The partners come first, because this node's own search blocks.
                let (mut answers, own) = join(
                    join_all(asked),
                    self.search_site(&query, NODE_BYTES_MAX, deadline),
                )
                .await;
                answers.push(Answer::new(OWN_SITE, own));
                answers
            }
        };

        let (mut page, unfinished) = merge(position, answers, limit as usize, with_archive);
        self.drop_duplicates(&mut page.events, filter, &unfinished).await;
        for (site, _) in page.gaps.iter_mut().filter(|(site, _)| site == OWN_SITE) {
            site.clone_from(&self.region);
        }
        page
    }

    /// Asks a partner for what it did in this region's place. If it is down, its archive has nearly all of that.
    async fn ask_partner(
        &self,
        (partner, replication): (&PeerRegion, &Handle),
        filter: &AuditFilter,
        position: &Position,
        limit: u32,
        deadline: Instant,
    ) -> Answer {
        let site = partner.name.as_str();
        let query = position.query(site, served_for(filter.clone(), &self.region), limit, true);

        let problem = if position.is_down(site) {
            None
        } else if replication.is_unreachable(&partner.name) {
            Some("this stand-in does not respond".to_owned())
        } else {
            let timeout = PARTNER_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()));
            match replication.search_audit(partner, query.clone(), timeout).await {
                Ok(lines) => return Answer::new(site, lines),
                Err(error) => Some(error.to_string()),
            }
        };

        let lines = SiteLines {
            archive: self.search_archive_of(partner, &query, deadline).await,
            ..SiteLines::default()
        };
        Answer {
            problem,
            ..Answer::new(site, lines)
        }
    }
}
