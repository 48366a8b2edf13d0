//! Responds to another region's heartbeat.

use std::sync::Arc;

use kms_domain::State;
use kms_domain::feature_level::KMIP_QUORUM_LEVEL;
use kms_domain::model::rows::PeerRegion;
use kms_domain::recovery::FenceReason;
use kms_domain::vocabulary::MaterialId;
use kms_proto::internal::replication::v1 as pb;
use kms_raft::encode_resolution;
use tokio::time::Instant;
use tonic::{Request, Status};

use super::Receiver;
use crate::calling_region::pinned_region;
use crate::driver::disables::kmip_page;
use crate::key_name::decode_key_name;
use crate::kmip_messages::encode_own;
use crate::recovery::dismissal;
use crate::recovery::rollback_detection::{LogPosition, record_rollback_report, rollback_reporter};
use crate::{ReplicationError, endpoints};

impl Receiver {
    /// Builds the response from a linearizable read, so only a region with a quorum responds.
    ///
    /// Unlike other calls, a heartbeat is accepted even if the caller has pinned another incarnation of this
    /// region, because the response is how the caller detects that.
    pub(super) async fn handle_heartbeat(
        &self,
        request: &Request<pb::GreetRequest>,
    ) -> Result<pb::GreetResponse, Status> {
        let identity = Self::identity(request)?;
        // Fail before the caller times out, so that it can report the lack of a quorum.
        let deadline = Instant::now() + self.limits.heartbeat_timeout / 2;
        let index_before = self.region.applied_index();
        let state = self.confirmed_state(deadline).await?;
        let message = request.get_ref();

        // An unpaired caller has no pinned CA, but has a certificate of this cluster for its region's name.
        let notice = dismissal::notice(&state, &identity.region, &message.incarnation);
        let peer = match pinned_region(&state, identity) {
            Ok(peer) => peer,
            Err(refusal) => return notice.ok_or(refusal),
        };
        let notice = notice.unwrap_or_default();
        let region = Arc::clone(Self::bootstrapped(&state)?);

        let position = LogPosition::of(self.region.as_ref());
        if let Some(known) = &message.known_position
            && message.known_incarnation == region.incarnation.0
            && position.is_rolled_back_from(&known.into())
        {
            let witness = rollback_reporter(&state, &peer.name, known);
            record_rollback_report(self.region.as_ref(), &self.clock, &state, witness).await;
        }

        if let Err(error) = self.store_endpoints(&state, &peer, message, deadline).await {
            tracing::warn!(peer = %peer.name, %error, "failed to record the peer region's endpoints");
        }

        let replaced_by = state.replaced_by(&peer.name, &message.incarnation);
        let sought =
            decode_key_name(message.key.as_ref()).zip(message.material_id.as_slice().try_into().ok());
        let kmip_matches = match message.kmip_search.clone() {
            Some(search) if !region.fenced && state.shares_with(&peer) => Some(
                self.search_kmip(Arc::clone(&state), Arc::clone(&peer), search)
                    .await?,
            ),
            _ => None,
        };

        let reports_coverage =
            state.has_level(KMIP_QUORUM_LEVEL) && message.kmip_search.is_none() && state.shares_with(&peer);
        let kmip_coverage = if reports_coverage {
            encode_own(&region, Some(state.kmip_coverage(index_before)), None)
        } else {
            Vec::new()
        };

        Ok(pb::GreetResponse {
            kmip_matches,
            revocation_lists: missing_revocation_lists(&state, message),
            kmip_coverage,
            kmip_disables: kmip_page(&state, &peer.name, message),
            revocations: self
                .driver
                .as_ref()
                .and_then(|driver| driver.revocations_for(&state, &peer.name, message)),
            known_keys: message
                .keys_to_adopt
                .iter()
                .filter(|key| {
                    state.shares_with(&peer)
                        && decode_key_name(Some(key)).is_some_and(|key| state.knows_key_id(&key))
                })
                .cloned()
                .collect(),
            lacks_material: sought.is_some_and(|(key, id)| state.material(&key, &MaterialId(id)).is_none()),
            responder: Some(pb::RegionIncarnation {
                region: region.name.to_string(),
                incarnation: region.incarnation.0.to_vec(),
            }),
            caller_incarnation: peer.incarnation.0.to_vec(),
            feature_level: region.feature_level,
            log_index: position.log_index,
            unix_ms: (self.clock)().0,
            settled_resolution: if state.has_settled() {
                state.generation()
            } else {
                0
            },
            newest_resolution: state.newest_resolution().map_or(0, |newest| newest.number),
            newest_digest: state
                .newest_resolution()
                .map(|newest| newest.digest.to_vec())
                .unwrap_or_default(),
            pending_records: Some(state.pending_record_count(&peer.name) as u64),
            has_former_blocks: state.former_blocks_of(&peer).next().is_some(),
            position: Some(position.signed(&region, self.key_ring.as_ref())),
            is_rolled_back: state.fence_reason() == Some(FenceReason::NewIncarnation)
                && region.dismissed_by.is_none(),
            replaced_by: replaced_by.map_or(notice.replaced_by, encode_resolution),
            dismissal: notice.dismissal,
            trail_heads: self
                .witness
                .as_ref()
                .map(|witness| witness.trail_heads())
                .unwrap_or_default(),
        })
    }

    /// Stores the endpoints in a heartbeat if they are new. After a failure, the next heartbeat repeats them.
    async fn store_endpoints(
        &self,
        state: &State,
        peer: &PeerRegion,
        heartbeat: &pb::GreetRequest,
        deadline: Instant,
    ) -> Result<(), ReplicationError> {
        let is_rolled_back = self
            .driver
            .as_ref()
            .is_some_and(|driver| driver.is_rolled_back(peer));
        match endpoints::newer_of_peer(state, peer, heartbeat)? {
            Some(list) if !is_rolled_back => {
                endpoints::store(self.region.as_ref(), &self.clock, list, deadline).await
            }
            _ => Ok(()),
        }
    }
}

/// Returns the revocation lists that the caller lacks, or none if its heartbeat does not say which it has.
fn missing_revocation_lists(state: &State, heartbeat: &pb::GreetRequest) -> Vec<Vec<u8>> {
    let Some(known_ids) = &heartbeat.known_revocation_lists else {
        return Vec::new();
    };
    state
        .revocation_lists()
        .filter(|list| !known_ids.as_chunks().0.contains(&list.id))
        .map(|list| list.der.to_vec())
        .collect()
}
