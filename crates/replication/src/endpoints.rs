//! Publishes the endpoints of this region's members, and verifies those that peers publish. See
//! [`kms_domain::model::endpoints`].
//!
//! The leader commits the list to this region's log, and every node attaches it to its heartbeats. The list
//! travels in the request, not in the response, so that it also reaches a peer that knows no working endpoint
//! of this region.

use std::collections::BTreeMap;
use std::sync::Arc;

use kms_crypto::Fields;
use kms_crypto::region::{RegionVerifyingKey, Signature};
use kms_domain::model::endpoints::{
    PUBLISHED_ENDPOINTS_MAX, PublishedEndpoints, distinct_endpoints, is_publishable,
};
use kms_domain::model::rows::PeerRegion;
use kms_domain::recovery::FenceReason;
use kms_domain::vocabulary::NodeId;
use kms_domain::{Command, Proposal, State};
use kms_proto::internal::replication::v1 as pb;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::ReplicationError;
use crate::driver::{Clock, Handle, Shared};
use crate::key_ring::KeyRing;
use crate::local_region::LocalRegion;

const LABEL: &str = "concord.kms/endpoints/v1";

impl Handle {
    /// Returns the endpoints that this region's voters advertise, each once.
    pub async fn member_endpoints(&self) -> Vec<String> {
        distinct_endpoints(current_members(self.shared.region.as_ref()).await.values())
    }
}

/// Returns each voter's endpoint. A voter that does not respond keeps its published one.
async fn current_members(region: &dyn LocalRegion) -> BTreeMap<NodeId, String> {
    let advertised = region.advertised_endpoints().await.unwrap_or_default();
    let state = region.state();
    let published = state
        .region()
        .and_then(|own| state.published_endpoints(&own.name));
    let members = advertised.into_iter().filter_map(|(node_id, endpoint)| {
        let endpoint = endpoint.or_else(|| published?.members.get(&node_id).cloned())?;
        is_publishable(&endpoint).then_some((node_id, endpoint))
    });
    members.take(PUBLISHED_ENDPOINTS_MAX).collect()
}

/// While this node leads, keeps the published list equal to what the voters advertise.
pub(crate) async fn maintain(shared: Arc<Shared>, cancel: CancellationToken) {
    let maintaining = async {
        loop {
            tokio::time::sleep(shared.limits.heartbeat_interval.0).await;
            if shared.region.leads()
                && may_publish(&shared.region.state())
                && let Err(error) = publish_if_changed(&shared).await
            {
                tracing::warn!(%error, "failed to publish this region's endpoints; retrying");
            }
        }
    };
    cancel.run_until_cancelled(maintaining).await;
}

/// A region that was rolled back publishes nothing, because its membership is out of date.
fn may_publish(state: &State) -> bool {
    state.peers().next().is_some() && state.fence_reason() != Some(FenceReason::NewIncarnation)
}

async fn publish_if_changed(shared: &Shared) -> Result<(), ReplicationError> {
    let members = current_members(shared.region.as_ref()).await;
    let state = shared.region.state();
    let Some(own) = state.region() else {
        return Ok(());
    };
    let published = state.published_endpoints(&own.name);
    if members.is_empty() || published.is_some_and(|published| published.members == members) {
        return Ok(());
    }
    // The time keeps a version from being used twice if the region ran on old copies of its disks for a
    // while. The increment keeps versions rising if the clock goes back.
    let next = published.map_or(1, |published| published.version.saturating_add(1));
    let list = PublishedEndpoints {
        region: own.name.clone(),
        incarnation: own.incarnation,
        version: next.max((shared.clock)().0),
        members,
    };
    let deadline = Instant::now() + shared.limits.region_timeout;
    store(shared.region.as_ref(), &shared.clock, list, deadline).await
}

/// Commits a list to this region's log.
pub(crate) async fn store(
    region: &dyn LocalRegion,
    clock: &Clock,
    list: PublishedEndpoints,
    deadline: Instant,
) -> Result<(), ReplicationError> {
    let of = list.region.clone();
    let endpoints = list.distinct().join(", ");
    let proposal = Proposal::internal(clock(), Command::PutEndpoints(Box::new(list)));
    let reply = region.propose(proposal, deadline).await?.reply;
    reply.map_err(|refusal| ReplicationError::Region(refusal.to_string()))?;
    tracing::info!(%of, %endpoints, "recorded the replication endpoints of a region");
    Ok(())
}

/// Returns this region's signed list for a heartbeat, or `None` if it has none or cannot sign.
pub(crate) fn signed_own(state: &State, key_ring: &dyn KeyRing) -> Option<pb::SignedEndpoints> {
    let own = state.region()?;
    if !may_publish(state) {
        return None;
    }

    let list = state.published_endpoints(&own.name)?;
    let signature = key_ring.signing_key(own).ok()?.sign(&fields(&own.cluster, list));
    Some(pb::SignedEndpoints {
        version: list.version,
        members: list.members.clone(),
        signature: signature.ok()?.0.to_vec(),
    })
}

/// Returns the list in a peer's heartbeat, or `None` if this region does not need it.
///
/// # Errors
/// If the list is malformed, or the peer's pinned incarnation did not sign it.
pub(crate) fn newer_of_peer(
    state: &State,
    peer: &PeerRegion,
    heartbeat: &pb::GreetRequest,
) -> Result<Option<PublishedEndpoints>, ReplicationError> {
    let (Some(signed), Some(own)) = (&heartbeat.endpoints, state.region()) else {
        return Ok(None);
    };
    let stored = state.published_endpoints(&peer.name);
    if peer.pinned_only
        || heartbeat.incarnation != peer.incarnation.0
        || stored.is_some_and(|stored| stored.version >= signed.version)
    {
        return Ok(None);
    }

    let list = PublishedEndpoints {
        region: peer.name.clone(),
        incarnation: peer.incarnation,
        version: signed.version,
        members: signed.members.clone(),
    };
    if !list.is_well_formed() {
        return Err(ReplicationError::Endpoints("the list is malformed or too long"));
    }

    let key = RegionVerifyingKey::from_bytes(peer.signing_public);
    let signature = signed.signature.as_slice().try_into().map(Signature);
    let is_signed =
        signature.is_ok_and(|signature| key.verify(&fields(&own.cluster, &list), &signature).is_ok());
    if !is_signed {
        return Err(ReplicationError::Endpoints(
            "the pinned signing key did not sign the list",
        ));
    }
    Ok(Some(list))
}

fn fields(cluster: &str, list: &PublishedEndpoints) -> Fields {
    let header = Fields::new(LABEL)
        .text(cluster)
        .region(&list.region)
        .incarnation(&list.incarnation)
        .number(list.version)
        .number(list.members.len() as u64);
    let members = list.members.iter();
    members.fold(header, |fields, (node_id, endpoint)| {
        fields.number(*node_id).text(endpoint)
    })
}
