//! ListKeys with `Search`, which filters, sorts, counts and describes an account's keys.

use super::query::Query;
use super::visible::Viewer;
use itertools::Either;
use kms_domain::state::Direction;
use kms_domain::vocabulary::{KeyArn, KeyId};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::region_of;
use kms_service::page::Listing;
use kms_service::stand_in::listing_gaps;
use kms_service::{Call, Service};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const PAGE_KEYS_MAX: u32 = 100;

/// How long a search examines keys before it lets other searches and listings run.
const TURN_DURATION: Duration = Duration::from_millis(25);

/// Returns one page of the matching keys. No key matches unless `own_keys` is true.
pub(super) async fn search_keys(
    service: &Service,
    call: &Call,
    request: v1::ListKeysRequest,
    own_keys: bool,
) -> Result<v1::ListKeysResponse, OperationError> {
    let account = call.account();
    let query = Query::parse(request.search.unwrap_or_default())?;
    let order = query.order();

    let listing = Listing::new(
        "ListKeys/Search",
        account,
        request.limit,
        PAGE_KEYS_MAX,
        PAGE_KEYS_MAX,
    )?;
    let marked: Option<String> = service.position(&listing, request.marker.as_deref())?;
    let after = match &marked {
        Some(position) => Some(
            position
                .strip_prefix(order.as_str())
                .ok_or(KmsError::InvalidMarker)?,
        ),
        None => None,
    };

    let mut scan = Scan {
        query: &query,
        after,
        examined: None,
        total: 0,
        nearest: BTreeMap::new(),
    };
    // The index has only this site's own aliases.
    let is_indexed = own_keys && query.follows_alias_index() && call.context.addressed_region.is_none();
    if own_keys && !is_indexed {
        let allowed = service.read(call, |authorizer| authorizer.account()).await?;
        scan.run(service, allowed.state(), call).await?;
    }

    // A scan can take longer than a decision stays valid, so the page is authorized again.
    service
        .read(call, |authorizer| {
            let allowed = authorizer.account()?;
            let own = region_of(allowed.state())?;
            let region = authorizer.managed_region()?.unwrap_or(own);
            let viewer = Viewer::new(allowed.state(), call);

            let (found, total) = if is_indexed {
                (
                    Either::Left(indexed_matches(&query, &viewer, after)),
                    query.count(&viewer),
                )
            } else {
                (Either::Right(scan.matches()), scan.total)
            };
            let page = service.page(
                &listing,
                found,
                |(position, _)| format!("{order}{position}"),
                |(_, key_id)| {
                    let arn = KeyArn {
                        region: region.clone(),
                        account,
                        key_id,
                    };
                    v1::KeyListEntry {
                        key_id: key_id.to_string(),
                        key_arn: arn.to_string(),
                        details: viewer.key(key_id).map(|key| key.details()),
                    }
                },
            )?;

            let partners = allowed.state().partners_of(account).into_iter().flatten();
            let holders = partners.chain([own]).filter(|holder| *holder != region);
            Ok(v1::ListKeysResponse {
                truncated: page.next_marker.is_some(),
                keys: page.entries,
                next_marker: page.next_marker,
                total: Some(i32::try_from(total).unwrap_or(i32::MAX)),
                gaps: listing_gaps(allowed.state(), call.context.addressed_region.as_ref(), "keys"),
                aliases_hidden: Some(!viewer.sees_aliases()),
                new_key_copies: Some(v1::PartnerCopies {
                    regions: holders.map(ToString::to_string).collect(),
                }),
            })
        })
        .await
}

/// Returns the matches that follow `after` with their positions, for a query that
/// [follows the alias index](Query::follows_alias_index).
fn indexed_matches(
    query: &Query,
    viewer: &Viewer<'_>,
    after: Option<&str>,
) -> impl Iterator<Item = (String, KeyId)> {
    viewer
        .ids_by_alias(after.and_then(Query::value_and_id), query.direction)
        .filter_map(move |id| Some((query.position_if_matching(viewer, id)?, id)))
}

/// A pass over all keys that could match.
struct Scan<'a> {
    query: &'a Query,
    /// The position of the previous page's last key.
    after: Option<&'a str>,
    /// The last key of the previous turn.
    examined: Option<KeyId>,
    total: usize,
    /// The matches that follow `after`, by position. One more than a page shows whether another page follows.
    nearest: BTreeMap<String, KeyId>,
}

impl Scan<'_> {
    async fn run(&mut self, service: &Service, state: &State, call: &Call) -> Result<(), OperationError> {
        while Instant::now() < call.deadline {
            if service.scan(call, || self.take_turn(state, call)).await? {
                return Ok(());
            }
            // Without this, the task may never suspend, and so could not be cancelled.
            tokio::task::yield_now().await;
        }
        Err(OperationError::Timeout(
            "the search did not examine all keys before the request deadline; try again".into(),
        ))
    }

    /// Examines keys for [`TURN_DURATION`], and returns whether the scan is complete.
    fn take_turn(&mut self, state: &State, call: &Call) -> bool {
        let began = Instant::now();
        let examined = self.examined;
        let viewer = Viewer::new(state, call);
        let ids: Box<dyn Iterator<Item = KeyId> + '_> = match &call.context.addressed_region {
            Some(managed) => Box::new(state.key_ids_in(managed, call.account(), examined)),
            None if self.query.wants_service_keys() => {
                let all = state.service_key_ids_of(call.account()).into_iter();
                Box::new(all.filter(move |id| Some(*id) > examined))
            }
            None => Box::new(state.key_ids_of(call.account(), examined, Direction::Ascending)),
        };
        for id in ids {
            if let Some(position) = self.query.position_if_matching(&viewer, id) {
                self.record(position, id);
            }
            if began.elapsed() >= TURN_DURATION {
                self.examined = Some(id);
                return false;
            }
        }
        true
    }

    fn record(&mut self, position: String, id: KeyId) {
        let direction = self.query.direction;
        self.total += 1;
        if self
            .after
            .is_none_or(|after| direction.precedes(after, &position))
        {
            self.nearest.insert(position, id);
        }
        if self.nearest.len() > PAGE_KEYS_MAX as usize + 1 {
            match direction {
                Direction::Ascending => self.nearest.pop_last(),
                Direction::Descending => self.nearest.pop_first(),
            };
        }
    }

    fn matches(&self) -> impl Iterator<Item = (String, KeyId)> {
        let nearest = self.nearest.clone().into_iter();
        match self.query.direction {
            Direction::Ascending => Either::Left(nearest),
            Direction::Descending => Either::Right(nearest.rev()),
        }
    }
}
