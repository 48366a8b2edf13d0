//! Fetches the certificate revocation lists of peer regions.

use std::collections::BTreeSet;
use std::time::Duration;

use kms_domain::State;
use kms_domain::model::rows::PeerRegion;
use kms_proto::internal::replication::v1 as pb;
use sha2::{Digest, Sha256};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Handle;
use super::connection::client;
use super::questions::{Question, ask};
use crate::DialRegion;
use crate::frame::Route;
use kms_domain::model::endpoints::distinct_endpoints;

const TIMEOUT: Duration = Duration::from_secs(10);

/// How long a restore waits for a peer, which may have been lost too.
const FIRST_TIMEOUT: Duration = Duration::from_secs(3);

impl Handle {
    /// Returns a peer's lists whose ids are not `known`, and adds their ids. The caller must verify them.
    pub async fn fetch_revocation_lists(
        &self,
        peer: &PeerRegion,
        known: &mut BTreeSet<[u8; 32]>,
    ) -> Option<Vec<Vec<u8>>> {
        if !self.shared.may_answer(&peer.name) {
            return None;
        }

        let question = pb::FetchRevocationListsRequest {
            known_ids: known.iter().flatten().copied().collect(),
            ..Default::default()
        };
        let lists = ask(&self.shared, peer, question, TIMEOUT)
            .await
            .inspect_err(
                |error| tracing::debug!(peer = %peer.name, %error, "failed to fetch revocation lists"),
            )
            .ok()?
            .lists;
        known.extend(lists.iter().map(|der| <[u8; 32]>::from(Sha256::digest(der))));
        Some(lists)
    }
}

/// Returns the lists of every peer in `state` that responds, for a node that does not run that state yet. The caller must
/// verify them.
pub async fn revocation_lists_of_peers(state: &State, dial: &dyn DialRegion) -> Vec<Vec<u8>> {
    let Some(own) = state.region() else {
        return Vec::new();
    };

    let mut calls = JoinSet::new();
    for peer in state.peers() {
        let question = Route::between(own, peer).address(pb::FetchRevocationListsRequest::default());
        let published = state.published_endpoints(&peer.name).into_iter();
        let endpoints = published.flat_map(|list| list.members.values());
        for endpoint in distinct_endpoints(endpoints.chain(&peer.endpoints)) {
            if let Ok(client) = client(peer, &endpoint, dial) {
                calls.spawn(timeout(FIRST_TIMEOUT, question.clone().send(client)));
            }
        }
    }

    let responses = calls.join_all().await.into_iter().flatten().flatten();
    responses.flat_map(|response| response.lists).collect()
}
