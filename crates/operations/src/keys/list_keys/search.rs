//! ListKeys with `Search`, which filters, sorts, counts and describes an account's keys.

use super::query::Query;
use super::visible::Viewer;
use kms_domain::vocabulary::{KeyArn, KeyId};
use kms_domain::{KmsError, State};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::region_of;
use kms_service::page::Listing;
use kms_service::{Call, Service};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

const PAGE_KEYS_MAX: u32 = 100;

/// How long a search examines keys before it lets other tasks run.
const TURN_DURATION: Duration = Duration::from_millis(1);

/// Searches take turns, so that together they use at most one processor, and a long one blocks no short one.
static TURN: Mutex<()> = Mutex::const_new(());

/// A search first queues behind those of its account, so that one account cannot take most of the turns. Accounts
/// share these queues by their hashes.
static ACCOUNT_TURNS: [Mutex<()>; 64] = [const { Mutex::const_new(()) }; 64];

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
    if own_keys {
        let allowed = service.read(call, |authorizer| authorizer.account()).await?;
        scan.run(allowed.state(), call).await?;
    }
    let total = scan.total;
    let mut found: Vec<(String, KeyId)> = scan.nearest.into_iter().collect();
    if query.is_descending {
        found.reverse();
    }
    // A scan can take longer than a decision stays valid, so the page is authorized again.
    service
        .read(call, |authorizer| {
            let allowed = authorizer.account()?;
            let region = region_of(allowed.state())?;
            let viewer = Viewer::new(allowed.state(), call);
            let page = service.page(
                &listing,
                found.iter(),
                |(position, _)| format!("{order}{position}"),
                |&(_, key_id)| {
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
            Ok(v1::ListKeysResponse {
                truncated: page.next_marker.is_some(),
                keys: page.entries,
                next_marker: page.next_marker,
                total: Some(total),
                aliases_hidden: Some(!viewer.sees_aliases()),
            })
        })
        .await
}

/// A pass over all keys of the caller's account.
struct Scan<'a> {
    query: &'a Query,
    /// The position of the previous page's last key.
    after: Option<&'a str>,
    /// The last key of the previous turn.
    examined: Option<KeyId>,
    total: i32,
    /// The matches that follow `after`, by position. One more than a page shows whether another page follows.
    nearest: BTreeMap<String, KeyId>,
}

impl Scan<'_> {
    async fn run(&mut self, state: &State, call: &Call) -> Result<(), OperationError> {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(call.account());
        let account_turn = &ACCOUNT_TURNS[hash as usize % ACCOUNT_TURNS.len()];
        while Instant::now() < call.deadline {
            let turn = (account_turn.lock().await, TURN.lock().await);
            if self.take_turn(state, call) {
                return Ok(());
            }
            drop(turn);
            tokio::task::yield_now().await;
        }
        Err(OperationError::Timeout(
            "the search did not examine all keys before the request deadline; try again".into(),
        ))
    }

    /// Examines keys for [`TURN_DURATION`], and returns whether the scan is complete.
    fn take_turn(&mut self, state: &State, call: &Call) -> bool {
        let began = Instant::now();
        let viewer = Viewer::new(state, call);
        for row in state.keys_of(call.account(), self.examined) {
            let id = row.name.key_id;
            if let Some(key) = viewer.key(id)
                && self.query.matches(&key)
            {
                let position = self.query.position(&key);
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
        self.total = self.total.saturating_add(1);
        let follows = match self.after {
            Some(after) if self.query.is_descending => position.as_str() < after,
            Some(after) => position.as_str() > after,
            None => true,
        };
        if follows {
            self.nearest.insert(position, id);
        }
        if self.nearest.len() > PAGE_KEYS_MAX as usize + 1 {
            if self.query.is_descending {
                self.nearest.pop_first();
            } else {
                self.nearest.pop_last();
            }
        }
    }
}
