//! Merges the sites' answers to ListKeyAccess into one list, in which equal rows appear once.
//!
//! All sites list their rows in the same order. A row is complete as soon as every site has passed its position.

pub(crate) mod row;

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kms_proto::admin::v1::ListKeyAccessRequest;
use serde::Deserialize;
use tonic::Code;

use self::row::{EncodedRow, Page, position_of};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::gap::Gap;
use crate::session::Session;
use crate::sites::peers::Sites;
use crate::sites::reason;

/// A page exceeds its usual size by the rows of one principal, which can have many conditions.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// While this many positions wait for the slowest site, the others are not asked for more.
const WAITING_POSITIONS_MAX: usize = 5_000;

/// The key, the principal or both that a report is about.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(crate) struct Question {
    pub(crate) key: Option<String>,
    pub(crate) principal: Option<String>,
    /// The actions to list, with or without their service. Empty for all.
    pub(crate) actions: Vec<String>,
}

impl Question {
    fn into_request(self) -> ListKeyAccessRequest {
        let with_service = |action: &String| {
            let service = if action.contains(':') { "" } else { "kms:" };
            format!("{service}{action}")
        };
        ListKeyAccessRequest {
            key: self.key,
            principal: self.principal,
            actions: self.actions.iter().map(with_service).collect(),
            region: None,
            marker: None,
        }
    }
}

struct Site<'s> {
    name: String,
    connection: &'s Connection,
    /// The last position that the site has covered.
    marker: Option<String>,
}

/// A report that is being read from all sites.
pub(crate) struct Merge<'s> {
    request: ListKeyAccessRequest,
    /// The sites that have more pages.
    reading: Vec<Site<'s>>,
    complete: Vec<String>,
    gaps: Vec<Gap>,
    /// The rows at each position, with the sites that have listed them.
    waiting: BTreeMap<String, Vec<EncodedRow>>,
}

impl<'s> Merge<'s> {
    /// Reads the first page of each site. Fails if none has the key and the principal.
    pub(crate) async fn start(
        session: &Session,
        sites: &'s Sites,
        question: Question,
    ) -> Result<Self, Failure> {
        let mut merge = Self {
            request: question.into_request(),
            reading: Vec::new(),
            complete: Vec::new(),
            gaps: Vec::new(),
            waiting: BTreeMap::new(),
        };
        for site in sites.all().filter(|site| !site.is_witness) {
            match &site.nodes {
                Ok(nodes) => merge.reading.push(Site {
                    name: site.name.clone(),
                    connection: &nodes.connection,
                    marker: None,
                }),
                Err(reason) => merge.add_gap(&site.name, reason),
            }
        }
        Box::pin(merge.resolve_alias(session)).await?;

        let asked = merge.reading.len();
        let failures = merge.read_pages().await;
        let has_answer = failures.len() < asked;
        let mut not_found = None;
        for (site, failure) in failures {
            if is_not_found(&failure) {
                merge.complete.push(site);
                not_found = Some(failure);
            } else {
                merge.give_up_on(&site, failure)?;
            }
        }

        match not_found {
            _ if has_answer => Ok(merge),
            Some(failure) if merge.gaps.is_empty() => Err(failure),
            // A missing site may have the key, so this is not the same as its absence.
            _ => Err(Failure::Unanswered(
                merge.gaps.iter().map(Gap::to_string).collect(),
            )),
        }
    }

    /// Replaces an alias with its key's ARN, because the other copies of a multi-Region key can have other aliases.
    async fn resolve_alias(&mut self, session: &Session) -> Result<(), Failure> {
        if !self
            .request
            .key
            .as_ref()
            .is_some_and(|key| key.contains("alias/"))
        {
            return Ok(());
        }
        let (name, context) = session.context()?;
        self.request.region = Some(context.region.as_deref().unwrap_or(name).to_owned());

        // Only the ARN is needed, so one action will do.
        let request = ListKeyAccessRequest {
            actions: vec!["kms:DescribeKey".to_owned()],
            ..self.request.clone()
        };
        let mut index = 0;
        while let Some(site) = self.reading.get(index) {
            match site.next_page(&request).await {
                Ok(page) => {
                    self.request.key = page.key_arn;
                    break;
                }
                Err(failure) if is_not_found(&failure) => index += 1,
                Err(failure) => {
                    let site = self.reading.remove(index);
                    self.give_up_on(&site.name, failure)?;
                }
            }
        }
        Ok(())
    }

    /// Continues without a site, unless the question or the user's role is at fault.
    fn give_up_on(&mut self, site: &str, failure: Failure) -> Result<(), Failure> {
        if let Failure::Service {
            code: Code::InvalidArgument | Code::PermissionDenied,
            ..
        } = failure
        {
            return Err(failure);
        }
        self.add_gap(site, &reason(&failure));
        Ok(())
    }

    /// Returns at least `wanted` further rows, or else all that remain. `None` if there are none.
    pub(crate) async fn next_rows(&mut self, wanted: usize) -> Option<Vec<EncodedRow>> {
        let mut rows = Vec::new();
        loop {
            let covered = self.covered().map(str::to_owned);
            while let Some(entry) = self.waiting.first_entry()
                && covered.as_ref().is_none_or(|covered| entry.key() <= covered)
            {
                rows.extend(entry.remove());
            }
            if rows.len() >= wanted || self.reading.is_empty() {
                return (!rows.is_empty()).then_some(rows);
            }

            for (site, failure) in self.read_pages().await {
                self.add_gap(&site, &reason(&failure));
            }
        }
    }

    /// The sites whose whole answer has been read.
    pub(crate) fn complete_sites(&self) -> Vec<String> {
        let mut sites = self.complete.clone();
        sites.sort();
        sites
    }

    pub(crate) fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// The position up to which all sites have answered. `None` if all have finished.
    fn covered(&self) -> Option<&str> {
        let markers = self
            .reading
            .iter()
            .map(|site| site.marker.as_deref().unwrap_or_default());
        markers.min()
    }

    /// Reads another page from each site that is not too far ahead. Returns the sites that have failed.
    async fn read_pages(&mut self) -> Vec<(String, Failure)> {
        let covered = self.covered().map(str::to_owned);
        let has_room = self.waiting.len() < WAITING_POSITIONS_MAX;
        let sites: Vec<Site<'s>> = self
            .reading
            .extract_if(.., |site| has_room || site.marker == covered)
            .collect();
        let pages = join_all(sites.iter().map(|site| site.next_page(&self.request))).await;

        let mut failures = Vec::new();
        for (site, page) in sites.into_iter().zip(pages) {
            match page {
                Ok(page) => self.add_page(site, page),
                Err(failure) => failures.push((site.name, failure)),
            }
        }
        failures
    }

    fn add_page(&mut self, mut site: Site<'s>, page: Page) {
        for encoded in page.access {
            let known = self.waiting.entry(position_of(&encoded)).or_default();
            match known.iter_mut().find(|known| known.encoded == encoded) {
                Some(known) => known.sites.push(site.name.clone()),
                None => known.push(EncodedRow {
                    encoded,
                    sites: vec![site.name.clone()],
                }),
            }
        }

        site.marker = page.next_marker;
        match site.marker {
            Some(_) => self.reading.push(site),
            None => self.complete.push(site.name),
        }
    }

    fn add_gap(&mut self, site: &str, reason: &str) {
        self.gaps.push(Gap::new(format!(
            "{site} has not answered, so keys and changes that only it has are missing: {reason}"
        )));
    }
}

impl Site<'_> {
    async fn next_page(&self, request: &ListKeyAccessRequest) -> Result<Page, Failure> {
        let request = ListKeyAccessRequest {
            marker: self.marker.clone(),
            ..request.clone()
        };
        Box::pin(self.connection.call_large_as(request, RESPONSE_BYTES_MAX)).await
    }
}

/// Whether a site does not have the key or the principal, so that its answer is empty.
fn is_not_found(failure: &Failure) -> bool {
    matches!(
        failure,
        Failure::Service {
            code: Code::NotFound,
            ..
        }
    )
}
