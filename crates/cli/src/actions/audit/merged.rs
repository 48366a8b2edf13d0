//! Searches the nodes and the archives of several sites, and merges their records, newest first.

use std::collections::{BTreeSet, VecDeque};

use futures_util::future::join_all;
use kms_proto::admin::v1::{AuditFilter, SearchAuditTrailRequest, SearchAuditTrailResponse};
use kms_trail::Event;

use super::ANSWER_BYTES_MAX;
use super::record::Record;
use super::target::{Scope, Target};
use crate::connection::Connection;
use crate::exit_code::ExitCode;
use crate::failure::Failure;
use crate::gap::Gap;
use crate::sites::peers::{Site, Sites};
use crate::sites::reason;

/// The most events that are requested in one page.
const PAGE_EVENTS_MAX: usize = 1_000;

/// How far apart the two records of a forwarded call can be, in time and in other records.
const FORWARDING_MS_MAX: u64 = 10_000;
const FORWARDING_RECORDS_MAX: usize = 5_000;

/// The most automatic events that are remembered. Their copies are only seconds apart.
const AUTOMATIC_EVENTS_MAX: usize = 100_000;

/// The search of one site, through its own nodes or through another site that can read its archive.
struct Feed<'s> {
    site: &'s Site,
    connection: &'s Connection,
    filter: AuditFilter,
    marker: Option<String>,
    unread: VecDeque<Record>,
    has_ended: bool,
}

/// A search in progress.
pub(crate) struct MergedSearch<'s> {
    sites: &'s Sites,
    feeds: Vec<Feed<'s>>,
    page_events: Option<u32>,
    /// The merged records that have not been returned yet.
    ahead: VecDeque<Record>,
    /// The latest returned records of calls that another site had forwarded.
    forwarded: VecDeque<Record>,
    /// The site and the id of each automatic event that has been returned.
    automatic: BTreeSet<(String, String)>,
    gaps: BTreeSet<Gap>,
    /// Called once if an archive takes long to read.
    pub(crate) on_slow_archive: Option<fn()>,
}

impl<'s> MergedSearch<'s> {
    /// Prepares a search for about `wanted` records. `filter` may name an alias only if `targets` has its keys.
    pub(crate) fn new(
        sites: &'s Sites,
        scope: Scope,
        filter: &AuditFilter,
        targets: &[Target],
        wanted: usize,
    ) -> Self {
        let mut search = Self {
            sites,
            feeds: Vec::new(),
            page_events: u32::try_from(wanted.clamp(1, PAGE_EVENTS_MAX)).ok(),
            ahead: VecDeque::new(),
            forwarded: VecDeque::new(),
            automatic: BTreeSet::new(),
            gaps: BTreeSet::new(),
            on_slow_archive: None,
        };

        search.gaps.extend(sites.retired_gaps());

        let selected = sites.selected();
        // A witness serves no other region, and has neither keys nor access keys.
        let is_for_witnesses = scope.all_regions
            && filter.access_key_id.is_none()
            && targets.iter().all(|target| target.0.is_none());
        let is_searched = |site: &&Site| is_for_witnesses || !site.is_witness || site.name == selected.name;
        for site in sites.all().filter(is_searched) {
            for target in targets {
                let filter = AuditFilter {
                    include_archive: scope.with_archive,
                    ..target.filter_at(&site.name, (!scope.all_regions).then_some(&selected.name), filter)
                };
                search.add_site(site, filter);
            }
        }
        search
    }

    fn add_site(&mut self, site: &'s Site, filter: AuditFilter) {
        match &site.nodes {
            Ok(nodes) => self.feeds.push(Feed::new(site, &nodes.connection, filter)),
            Err(problem) => self.replace_with_archive(site, filter, problem),
        }
    }

    /// Names a site that does not respond, and has another site search its archive.
    fn replace_with_archive(&mut self, site: &'s Site, mut filter: AuditFilter, problem: &str) {
        self.gaps.insert(Gap::new(format!(
            "the nodes of {} were not searched: {problem}",
            site.name
        )));

        let sites = self.sites;
        let others = sites.responding().filter(|(other, _)| other.name != site.name);
        if let Some((_, reader)) = others.min_by_key(|(other, _)| other.is_witness)
            && filter.include_archive
        {
            filter.archive_of = Some(site.name.clone());
            self.feeds.push(Feed::new(site, &reader.connection, filter));
        }
    }

    /// Returns the next record. Fails if the selected site refuses the search.
    pub(crate) async fn next(&mut self) -> Result<Option<Record>, Failure> {
        loop {
            if self.ahead.is_empty() {
                self.merge_next().await?;
            }
            let Some(record) = self.ahead.pop_front() else {
                return Ok(None);
            };

            if record.event.forwarded_to().is_some() && self.has_full_record_of(&record).await? {
                continue;
            }
            if record.event.forwarded_by().is_some() {
                self.forwarded.truncate(FORWARDING_RECORDS_MAX);
                self.forwarded.push_front(record.clone());
            }
            if record.event.is_automatic() && !self.is_first_copy(&record) {
                continue;
            }
            return Ok(Some(record));
        }
    }

    /// Whether older records may match.
    pub(crate) fn has_more(&self) -> bool {
        !self.ahead.is_empty()
            || self
                .feeds
                .iter()
                .any(|feed| !feed.has_ended || !feed.unread.is_empty())
    }

    /// Returns everything that the search has not covered so far.
    pub(crate) fn into_gaps(self) -> BTreeSet<Gap> {
        self.gaps
    }

    fn is_first_copy(&mut self, record: &Record) -> bool {
        if self.automatic.len() >= AUTOMATIC_EVENTS_MAX {
            self.automatic.clear();
        }
        let event = &record.event;
        self.automatic
            .insert((event.aws_region.to_string(), event.event_id.to_string()))
    }

    /// Whether the search also finds the record of the site that ran a forwarded call.
    async fn has_full_record_of(&mut self, forwarding: &Record) -> Result<bool, Failure> {
        let is_it = |record: &Record| is_full_record(&record.event, &forwarding.event);
        if self.forwarded.iter().chain(&self.ahead).any(is_it) {
            return Ok(true);
        }

        let earliest_ms = forwarding.ms.saturating_sub(FORWARDING_MS_MAX);
        while self.ahead.len() < FORWARDING_RECORDS_MAX
            && self.ahead.back().is_none_or(|last| last.ms >= earliest_ms)
            && self.merge_next().await?
        {
            if self.ahead.back().is_some_and(is_it) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Moves the newest unread record to `ahead`. Returns whether there was one.
    async fn merge_next(&mut self) -> Result<bool, Failure> {
        // The newest record is known only while every feed that has more records has one to compare.
        while self.feeds.iter().any(Feed::is_dry) {
            Box::pin(self.refill()).await?;
        }

        let newest = self
            .feeds
            .iter_mut()
            .max_by_key(|feed| feed.unread.front().map(|record| record.ms))
            .and_then(|feed| feed.unread.pop_front());
        let was_found = newest.is_some();
        self.ahead.extend(newest);
        Ok(was_found)
    }

    async fn refill(&mut self) -> Result<(), Failure> {
        let dry = self.feeds.iter().enumerate().filter(|(_, feed)| feed.is_dry());
        let calls = dry.map(|(index, feed)| {
            let request = SearchAuditTrailRequest {
                filter: Some(feed.filter.clone()),
                limit: self.page_events,
                marker: feed.marker.clone(),
            };
            async move { (index, feed.connection.call_large(request, ANSWER_BYTES_MAX).await) }
        });

        for (index, outcome) in join_all(calls).await {
            let Some(feed) = self.feeds.get_mut(index) else {
                continue;
            };
            let failure = match outcome {
                Ok(page) => {
                    let is_slow = page.events.is_empty() && page.next_marker.is_some() && page.covers_archive;
                    if let Some(notify) = self.on_slow_archive.take_if(|_| is_slow) {
                        notify();
                    }
                    feed.accept(page, &mut self.gaps);
                    continue;
                }
                Err(failure) => failure,
            };
            feed.has_ended = true;
            let (site, filter, has_begun) = (feed.site, feed.filter.clone(), feed.marker.is_some());
            self.give_up(site, filter, has_begun, failure)?;
        }
        Ok(())
    }

    /// Turns the failure of one feed into a gap, unless nothing useful can remain of the search.
    fn give_up(
        &mut self,
        site: &'s Site,
        filter: AuditFilter,
        has_begun: bool,
        failure: Failure,
    ) -> Result<(), Failure> {
        let (name, problem) = (&site.name, reason(&failure));
        let is_outage = failure.exit_code() == ExitCode::Unavailable;
        let is_first_site = self
            .sites
            .responding()
            .next()
            .is_some_and(|(first, _)| first.name == *name);

        if filter.archive_of.is_some() {
            self.gaps.insert(Gap::new(format!(
                "the audit archive of {name} was not fully searched: {problem}"
            )));
        } else if is_first_site && (!is_outage || self.sites.responding().count() == 1) {
            return Err(failure);
        } else if has_begun {
            self.gaps.insert(Gap::new(format!(
                "the older records of {name} were not searched: {problem}"
            )));
        } else {
            self.replace_with_archive(site, filter, &problem);
        }
        Ok(())
    }
}

/// Whether `record` is the other site's record of the call that `forwarding` has passed on. A caller can choose its
/// request id, so that alone must not hide a record.
fn is_full_record(record: &Event<'_>, forwarding: &Event<'_>) -> bool {
    let caller = |event: &Event<'_>| Some(event.user_identity.as_ref()?.arn.as_deref()?.to_owned());
    record.forwarded_by() == Some(&*forwarding.aws_region)
        && record.request_id == forwarding.request_id
        && record.event_name == forwarding.event_name
        && caller(record) == caller(forwarding)
}

impl<'s> Feed<'s> {
    const fn new(site: &'s Site, connection: &'s Connection, filter: AuditFilter) -> Self {
        Self {
            site,
            connection,
            filter,
            marker: None,
            unread: VecDeque::new(),
            has_ended: false,
        }
    }

    fn is_dry(&self) -> bool {
        self.unread.is_empty() && !self.has_ended
    }

    fn accept(&mut self, page: SearchAuditTrailResponse, gaps: &mut BTreeSet<Gap>) {
        let name = &self.site.name;
        gaps.extend(page.gaps.into_iter().map(Gap::new));
        for node in page.unsearched {
            gaps.insert(Gap::new(format!(
                "node {} of {name} was not searched: {}",
                node.node_id, node.problem
            )));
        }
        self.has_ended = page.next_marker.is_none();
        self.marker = page.next_marker;
        self.unread.extend(page.events.into_iter().map(Record::new));
    }
}
