//! Repeats another region's search for KMIP objects.

use std::sync::Arc;

use kms_domain::Row;
use kms_domain::model::key::Key;
use kms_domain::model::rows::PeerRegion;
use kms_domain::multi_region::{KmipMatch, Reseal};
use kms_kmip::Scope;
use kms_kmip::ttlv::Item;
use kms_proto::internal::replication::v1 as pb;
use kms_raft::encode_row;
use prost::Message;
use tonic::Status;

use super::{Caller, Receiver};
use crate::KeyRing;
use crate::kmip_messages::{binding_of, digest_of};
use crate::limits::FORWARDED_RESPONSE_BYTES_MAX;
use crate::reseal::HpkeReseal;

/// The matches beyond those that the caller needs, because it discards the ones that it knows to be outdated.
const SPARE_MATCHES: usize = 64;

/// Leaves room for the rest of the response. It fits about 60,000 matches.
const MATCHES_BYTES_MAX: usize = FORWARDED_RESPONSE_BYTES_MAX - (512 << 10);

impl Receiver {
    /// Runs the search on a thread of its own, because it may examine a whole scope.
    pub(crate) async fn answer_kmip_search(
        &self,
        caller: &Caller,
        request: pb::SearchKmipRequest,
    ) -> Result<pb::SearchKmipResponse, Status> {
        let search = request.search.unwrap_or_default();
        let state = Arc::clone(&caller.state);
        let peer = Arc::clone(&caller.peer);
        let key_ring = Arc::clone(&self.key_ring);
        let now = (self.clock)();
        let run = move || {
            let scope = Scope {
                state: &state,
                account: search.account.parse().ok()?,
                name: &search.scope.parse().ok()?,
                now,
            };
            find_matches(scope, &peer, &search, key_ring.as_ref())
        };

        let matches = tokio::task::spawn_blocking(run)
            .await
            .map_err(|_| Status::internal("the KMIP search was interrupted"))?
            .ok_or_else(|| Status::invalid_argument("the KMIP search is malformed"))?;
        Ok(pb::SearchKmipResponse {
            matches: Some(matches),
        })
    }
}

fn find_matches(
    scope: Scope<'_>,
    peer: &PeerRegion,
    search: &pb::KmipSearch,
    key_ring: &dyn KeyRing,
) -> Option<pb::KmipMatches> {
    if search.locate.len() > kms_kmip::REQUEST_BYTES_MAX {
        return None;
    }

    let state = scope.state;
    let count = search.count as usize;
    let payload = Item::decode(&search.locate).ok()?;
    let mut remaining = scope.search(&payload).ok()?;
    let mut found: Vec<_> = remaining.by_ref().take(count).collect();
    if digest_of(found.iter().map(|key| key.name.key_id)) == search.digest {
        found.clear();
    } else {
        found.extend(remaining.take(SPARE_MATCHES + 1));
    }

    let is_shared = |key: &Key| key.is_shared_with(&peer.name) && !state.is_lost(&peer.name);
    let describe = |key: &&Key| {
        let found = KmipMatch::of(key);
        pb::KmipMatch {
            key_id: found.key_id.to_string(),
            epoch_counter: found.version.0,
            shared_revision: found.version.1,
            creation_date: found.created.0,
            imported_identifier: found.identifier,
            is_shared: is_shared(key),
        }
    };

    let mut objects = Vec::new();
    let mut bytes = 0;
    for object in found.iter().take(count + SPARE_MATCHES).map(describe) {
        bytes += object.encoded_len();
        if bytes > MATCHES_BYTES_MAX {
            break;
        }
        objects.push(object);
    }

    let coverage = state.kmip_coverage_in(&scope.qualified_name()).into_iter();
    let wanted = found
        .first()
        .filter(|key| search.fetches && is_shared(key) && !state.is_kmip_object_pending(key));
    Some(pb::KmipMatches {
        is_complete: objects.len() == found.len(),
        objects,
        coverage: coverage
            .map(|row| encode_row(&Row::KmipRegion(row.into())))
            .collect(),
        fetched: wanted.and_then(|key| encrypt_for(peer, key, scope, key_ring)),
    })
}

fn encrypt_for(
    peer: &PeerRegion,
    key: &Key,
    scope: Scope<'_>,
    key_ring: &dyn KeyRing,
) -> Option<pb::FetchedKmipObject> {
    let state = scope.state;
    let binding = binding_of(key)?;
    let material = HpkeReseal::new(state, key_ring)
        .at(scope.now)
        .seal(state.region()?, peer, &binding, state.material(&key.name, &binding.material_id)?)
        .inspect_err(|error| tracing::warn!(peer = %peer.name, error = error.0, "cannot encrypt a KMIP object for a peer"))
        .ok()?;
    Some(pb::FetchedKmipObject {
        row: encode_row(&Row::Key(Arc::new(key.clone()))),
        material: material.to_vec(),
    })
}
