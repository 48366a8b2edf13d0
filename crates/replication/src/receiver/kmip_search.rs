//! Repeats a search for KMIP objects that found none in the caller's region.

use std::sync::Arc;

use kms_domain::State;
use kms_domain::vocabulary::Timestamp;
use kms_kmip::Scope;
use kms_kmip::ttlv::Item;
use kms_proto::internal::replication::v1 as pb;
use tonic::Status;

const MATCHES_MAX: usize = 64;

/// Runs the search on a thread of its own, because it may examine a whole scope.
pub(super) async fn search(
    state: Arc<State>,
    search: pb::KmipSearch,
    now: Timestamp,
) -> Result<pb::KmipMatches, Status> {
    tokio::task::spawn_blocking(move || find_matches(&state, &search, now))
        .await
        .map_err(|_| Status::internal("the KMIP search was interrupted"))?
        .ok_or_else(|| Status::invalid_argument("the KMIP search is malformed"))
}

fn find_matches(state: &State, search: &pb::KmipSearch, now: Timestamp) -> Option<pb::KmipMatches> {
    if search.locate.len() > kms_kmip::REQUEST_BYTES_MAX {
        return None;
    }
    let name = search.scope.parse().ok()?;
    let payload = Item::decode(&search.locate).ok()?;
    let scope = Scope {
        state,
        account: search.account.parse().ok()?,
        name: &name,
        now,
    };
    let mut found = scope.search(&payload).ok()?.filter_map(|key| {
        let copy = key.multi_region.as_deref()?;
        Some(pb::KmipMatch {
            key_id: key.name.key_id.to_string(),
            epoch_counter: copy.epoch.counter,
            shared_revision: copy.shared_revision,
        })
    });
    let objects = found.by_ref().take(MATCHES_MAX).collect();
    let is_complete = found.next().is_none();
    Some(pb::KmipMatches { objects, is_complete })
}
