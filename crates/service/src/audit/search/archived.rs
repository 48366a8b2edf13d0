//! Searches an archive for the lines that no responding node has: those beyond the nodes' retention, and those of
//! nodes that are down or have lost their disks.
//!
//! The archive has no index, so each page reads only for a short time, and few pages are read concurrently.

use super::NODE_BYTES_MAX;
use super::position::{place_message, place_of};
use super::site::query_of;
use crate::audit::Audit;
use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::trail::v1::{ArchiveLines, ArchivedLine, NodeLines, SiteQuery, TrailLine};
use kms_trail::archive::{self, Catalog, Origin, PageQuery, Place, StoredArchive, Stream};
use kms_trail::{Digest, Span};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

/// How long one page reads objects.
const PAGE_DURATION: Duration = Duration::from_millis(400);

/// The maximum number of pages that a node reads concurrently.
const PAGES_AT_ONCE_MAX: usize = 2;

/// How long a listing of an archive is used again.
const LISTING_DURATION: Duration = Duration::from_secs(60);

/// LookupEvents reaches as far back as in CloudTrail, unless its caller names a start.
const LOOKUP_MS: u64 = 90 * 86_400_000;

/// The state that the searches of archives on one node share.
pub(in crate::audit) struct ArchiveSearches {
    turns: Semaphore,
    /// The latest listing of each site's archive.
    listings: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Option<Listing>>>>>,
}

impl Default for ArchiveSearches {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(PAGES_AT_ONCE_MAX),
            listings: Mutex::default(),
        }
    }
}

struct Listing {
    catalog: Arc<Catalog>,
    made: Instant,
    /// The site's incarnation and its responding nodes at that time. The listing may lack the newest objects of
    /// these nodes, so it is made again once one of them is missing.
    site: (String, Vec<u64>),
}

/// One site's archive, and what is known about that site.
struct SiteArchive {
    name: String,
    stored: StoredArchive,
    incarnation: String,
    signing_key: [u8; 32],
    /// The part of each trail that a responding node has.
    spans: BTreeMap<u64, Span>,
}

impl SiteArchive {
    fn is_held(&self, stream: &Stream, earliest_ms: u64, latest_ms: u64) -> bool {
        self.spans.get(&stream.node).is_some_and(|span| {
            // An earlier incarnation may have had another node with a member's id.
            let is_same_trail = stream.incarnation == self.incarnation || span.until_ms != u64::MAX;
            is_same_trail && span.includes(earliest_ms, latest_ms)
        })
    }
}

impl Audit {
    /// Returns the next lines of this site's archive that `nodes` lack, or `None` if it is not to be searched.
    pub(super) async fn search_own_archive(
        &self,
        query: &SiteQuery,
        nodes: &[NodeLines],
        bytes_max: u32,
        deadline: Instant,
    ) -> Option<ArchiveLines> {
        let stored = self.archive().filter(|_| query.with_archive)?.clone();
        let Some(region) = self.node.view().state.region().cloned() else {
            return Some(failed("this node has not joined its region".to_owned()));
        };

        let mut spans = BTreeMap::new();
        // The page ends with the last line of a node that has more, so nothing older is needed yet.
        let mut needed_from_ms = 0;
        for (node, found) in nodes
            .iter()
            .filter_map(|answer| Some((answer.node, answer.found.as_ref()?)))
        {
            if let Some(span) = found.span {
                let span = Span {
                    since_ms: span.since_ms,
                    until_ms: span.until_ms,
                    is_from_start: span.is_from_start,
                };
                spans.insert(node, span);
            }
            if found.is_full {
                needed_from_ms =
                    needed_from_ms.max(found.lines.iter().map(|line| line.ms).min().unwrap_or(0));
            }
        }

        let site = SiteArchive {
            name: self.region.clone(),
            stored,
            incarnation: region.incarnation.to_string(),
            signing_key: region.signing_public,
            spans,
        };
        Some(
            self.search_archive(&site, query, needed_from_ms, bytes_max, deadline)
                .await,
        )
    }

    /// Returns the next lines of a peer's archive, or `None` if that has failed before.
    pub(super) async fn search_archive_of(
        &self,
        peer: &PeerRegion,
        query: &SiteQuery,
        deadline: Instant,
    ) -> Option<ArchiveLines> {
        if !query.with_archive {
            return None;
        }
        let Some(own) = self.archive() else {
            return Some(failed(format!(
                "{} has no archive in which to look for it",
                self.region
            )));
        };

        let site = SiteArchive {
            name: peer.name.to_string(),
            stored: own.beside(peer.name.as_str()),
            incarnation: peer.incarnation.to_string(),
            signing_key: peer.signing_public,
            spans: BTreeMap::new(),
        };
        Some(Box::pin(self.search_archive(&site, query, 0, NODE_BYTES_MAX, deadline)).await)
    }

    async fn search_archive(
        &self,
        site: &SiteArchive,
        query: &SiteQuery,
        needed_from_ms: u64,
        bytes_max: u32,
        deadline: Instant,
    ) -> ArchiveLines {
        let too_slow = || failed("the store did not respond in time".to_owned());
        let catalog = match timeout_at(deadline, self.catalog_of(site)).await {
            Ok(Ok(catalog)) => catalog,
            Ok(Err(problem)) => return failed(problem),
            Err(_) => return too_slow(),
        };
        if catalog.is_empty() && site.name != self.region {
            return failed(format!(
                "it is not in the same location as that of {}",
                self.region
            ));
        }
        let Ok(Ok(_turn)) = timeout_at(deadline, self.archive_searches.turns.acquire()).await else {
            return failed("the node is busy with other searches".to_owned());
        };

        let filter = query.filter.clone().unwrap_or_default();
        let mut criteria = query_of(&filter);
        if filter.as_account && filter.from.is_none() {
            criteria.from_ms = query.until_ms.saturating_sub(LOOKUP_MS);
        }
        criteria.from_ms = criteria.from_ms.max(needed_from_ms);
        criteria.limit = query.limit as usize;
        criteria.bytes_max = bytes_max as usize;

        let started = Instant::now();
        let wanted = PageQuery {
            query: criteria,
            floor: query.floor.map_or(Place::TOP, place_of),
            is_held: &|stream, earliest_ms, latest_ms| site.is_held(stream, earliest_ms, latest_ms),
            is_late: &|| started.elapsed() >= PAGE_DURATION,
        };
        let mut page = archive::Page::default();
        let outcome = {
            let mut search = Box::pin(archive::search_page(&site.stored, &catalog, &wanted, &mut page));
            // Checking an object takes milliseconds, for which other calls must not wait.
            let search = poll_fn(|context| tokio::task::block_in_place(|| search.as_mut().poll(context)));
            timeout_at(deadline, search).await
        };

        let mut lines = match outcome {
            Ok(Ok(())) => ArchiveLines::default(),
            Ok(Err(error)) => failed(error.to_string()),
            Err(_) => return too_slow(),
        };
        lines.problems.extend(page.problems);
        lines.reached = page.reached.map(place_message);
        lines
            .lines
            .extend(page.found.into_iter().map(|found| ArchivedLine {
                node: found.node,
                line: Some(TrailLine {
                    sequence: found.sequence,
                    ms: found.ms,
                    text: found.text,
                }),
            }));
        lines
    }

    /// Lists an archive, unless a recent listing serves as well.
    async fn catalog_of(&self, site: &SiteArchive) -> Result<Arc<Catalog>, String> {
        let slot = {
            let mut listings = self
                .archive_searches
                .listings
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            Arc::clone(listings.entry(site.name.clone()).or_default())
        };
        let mut listing = slot.lock_owned().await;

        let now = (
            site.incarnation.clone(),
            Vec::from_iter(site.spans.keys().copied()),
        );
        if let Some(listing) = listing.as_ref()
            && listing.site == now
            && listing.made.elapsed() < LISTING_DURATION
        {
            return Ok(Arc::clone(&listing.catalog));
        }

        let stored = site.stored.clone();
        let origin = Origin {
            region: site.name.clone(),
            key: Digest(site.signing_key).to_string(),
            since_ms: u64::MAX,
            restore: None,
        };
        // The task outlives a search that runs out of time, so the next search has the listing of a large archive.
        let task = tokio::spawn(async move {
            let mut catalog = Catalog::load(&stored).await.map_err(|error| error.to_string())?;
            // Only the first upload after a restore vouches for the earlier incarnations.
            let is_settled = catalog.origins().contains_key(&now.0);
            catalog.trust_running(&now.0, origin);

            let catalog = Arc::new(catalog);
            *listing = is_settled.then(|| Listing {
                catalog: Arc::clone(&catalog),
                made: Instant::now(),
                site: now,
            });
            Ok(catalog)
        });
        task.await.map_err(|error| error.to_string())?
    }
}

fn failed(problem: String) -> ArchiveLines {
    ArchiveLines {
        problems: vec![problem],
        has_failed: true,
        ..ArchiveLines::default()
    }
}
