//! Checks that no other region has a KMIP object that this region did not find.
//!
//! A client that finds no object creates a new master key. Every other region repeats the search on a
//! linearizable read, which includes all that it acknowledged before the client's request arrived. A majority
//! would not be enough: an object can have a single copy, for example if it is older than the other regions.

use std::sync::Arc;

use kms_domain::feature_level::KMIP_LEVEL;
use kms_domain::model::rows::{PeerRegion, Region};
use kms_domain::vocabulary::RegionName;
use kms_kmip::ttlv::Item;
use kms_kmip::{Failure, Reason, Scope};
use kms_proto::internal::replication::v1 as pb;
use kms_proto::internal::replication::v1::replication_internal_client::ReplicationInternalClient;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::heartbeat::problem_with;
use super::{Handle, Shared, call_any, call_with_timeout};

/// Maximum concurrent searches per node, so that clients cannot use up the other regions' capacity for
/// replication.
pub(super) const SEARCHES_AT_ONCE_MAX: usize = 8;

impl Handle {
    /// Checks that `regions` have no match for the Locate payload `search`, except in records that `scope`
    /// already has. A lagging region therefore does not hide a destruction or a renaming.
    ///
    /// # Errors
    /// General Failure, if a region has another match or gives no result within the heartbeat timeout.
    pub async fn confirm_kmip_absence(
        &self,
        regions: &[RegionName],
        scope: Scope<'_>,
        search: &Item,
    ) -> Result<(), Failure> {
        let own = scope.state.region();
        let own =
            own.ok_or_else(|| Reason::GeneralFailure.because("this region has not been bootstrapped"))?;
        let request = pb::GreetRequest {
            incarnation: own.incarnation.0.to_vec(),
            kmip_search: Some(pb::KmipSearch {
                account: scope.account.to_string(),
                scope: scope.name.to_string(),
                locate: search.encode().to_vec(),
            }),
            ..Default::default()
        };
        let mut searches = JoinSet::new();
        for peer in scope.state.peers().filter(|peer| regions.contains(&peer.name)) {
            let (shared, own, peer) = (Arc::clone(&self.shared), Arc::clone(own), Arc::clone(peer));
            let request = request.clone();
            searches.spawn(async move {
                let matches = search_in(&shared, &own, &peer, &request).await;
                (peer, matches)
            });
        }
        while let Some(searched) = searches.join_next().await {
            let (peer, matches) =
                searched.map_err(|_| Reason::GeneralFailure.because("the search was interrupted"))?;
            let region = &peer.name;
            let matches = matches.map_err(|obstacle| {
                Reason::GeneralFailure.because(format!("the object may exist in {region}, which {obstacle}"))
            })?;
            if !matches.is_complete || !matches.objects.iter().all(|found| is_known(scope, found)) {
                return Err(Reason::GeneralFailure.because(format!(
                    "the object exists in {region}, but this region does not have its current version; use \
                     that region, or ask an operator to replicate the object if this persists"
                )));
            }
        }
        Ok(())
    }
}

/// Returns the matches in one region, or the end of a sentence that says why they are unknown.
async fn search_in(
    shared: &Shared,
    own: &Region,
    peer: &PeerRegion,
    request: &pb::GreetRequest,
) -> Result<pb::KmipMatches, &'static str> {
    let timeout = shared.limits.heartbeat_timeout;
    let send = |mut client: ReplicationInternalClient<Channel>| {
        let request = request.clone();
        call_with_timeout(timeout, async move { client.greet(request).await })
    };
    let call = async {
        let _turn = shared.kmip_searches.acquire().await;
        if let Some(client) = shared.heartbeats.client_of(&peer.name)
            && let Ok(response) = send(client).await
        {
            return Ok(response);
        }
        call_any(shared, peer, &send).await
    };
    let Ok(Ok(response)) = tokio::time::timeout(timeout, call).await else {
        return Err("cannot be reached; try again, or use another region");
    };
    if problem_with(&response, own, peer).is_some() || shared.heartbeats.is_rolled_back(peer) {
        return Err("was restored or rolled back, or must be paired again");
    }
    // Such a region has no objects, and its release may not know the search.
    if response.feature_level < KMIP_LEVEL {
        return Ok(pb::KmipMatches {
            objects: Vec::new(),
            is_complete: true,
        });
    }
    response.kmip_matches.ok_or("is fenced")
}

/// Whether the search in this region has examined the record that another region found, or a newer one.
fn is_known(scope: Scope<'_>, found: &pb::KmipMatch) -> bool {
    let own = found.key_id.parse().ok().and_then(|id| scope.find(id));
    own.filter(|(key, _)| !key.was_destroyed() && !scope.state.is_kmip_object_pending(key))
        .and_then(|(key, _)| key.multi_region.as_deref())
        .is_some_and(|copy| {
            (copy.epoch.counter, copy.shared_revision) >= (found.epoch_counter, found.shared_revision)
        })
}
