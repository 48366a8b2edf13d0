//! Responds to another region's heartbeat.

use std::sync::Arc;

use kms_domain::model::rows::Region;
use kms_proto::internal::replication::v1 as pb;
use kms_raft::encode_resolution;
use tokio::time::Instant;
use tonic::{Request, Status};

use super::{Caller, Receiver};
use crate::access::{Condition, Topic};
use crate::driver::disables::{kmip_page, linked_page};
use crate::kmip_messages::encode_own;
use crate::recovery::dismissal;
use crate::recovery::rollback_detection::{
    LogPosition, knows_of_own_rollback, record_rollback_report, rollback_reporter,
};
use crate::{ReplicationError, endpoints};

impl Receiver {
    /// Builds the response from a linearizable read, so only a region with a quorum responds.
    pub(super) async fn handle_heartbeat(
        &self,
        request: &Request<pb::GreetRequest>,
    ) -> Result<pb::GreetResponse, Status> {
        let message = request.get_ref();
        let _permit = self.permit_for(Topic::Heartbeat)?;
        let identity = Self::identity(request)?;

        // This serves the previous release, which would take a response without the answer for a "no" or an empty list.
        if message.question.is_some() {
            return Err(Status::unavailable(
                "this release answers no question in a heartbeat: repeat the call",
            ));
        }

        // Fail before the caller times out, so that it can report the lack of a quorum.
        let deadline = Instant::now() + self.limits.heartbeat_timeout / 2;
        let index_before = self.region.applied_index();
        let state = self.confirmed_state(deadline).await?;

        // An unpaired caller has no pinned CA, but has a certificate of this cluster for its region's name.
        let notice = dismissal::notice(&state, &identity.region, &message.incarnation);
        // A heartbeat names only the caller's incarnation. The caller compares this region's in the response.
        let caller = Self::caller(Arc::clone(&state), identity, |route| {
            message.incarnation == route.from.incarnation.0
        });
        let caller = match caller {
            Ok(caller) => caller,
            Err(refusal) => {
                return notice
                    .filter(|_| Topic::Dismissal.is_served_despite(Condition::Unpaired))
                    .ok_or(refusal);
            }
        };
        self.check_access(&caller, Topic::Heartbeat).await?;
        let peer = &caller.peer;
        let region = Self::bootstrapped(&state)?;

        let position = LogPosition::of(self.region.as_ref());
        if let Some(known) = &message.known_position
            && message.known_incarnation == region.incarnation.0
            && position.is_rolled_back_from(&known.into())
        {
            let witness = rollback_reporter(&state, &peer.name, known);
            record_rollback_report(self.region.as_ref(), &self.clock, &state, witness).await;
        }

        if let Err(error) = self.store_endpoints(&caller, message, deadline).await {
            tracing::warn!(peer = %peer.name, %error, "failed to record the peer region's endpoints");
        }

        let serves = |topic| self.obstacle(&caller, topic).is_none();
        let mut response = self.describe_region(&caller, region, position);
        if let Some(notice) = notice.filter(|_| serves(Topic::Dismissal)) {
            response.dismissal = notice.dismissal;
            response.replaced_by = notice.replaced_by;
        }
        if let Some(resolution) = state.replaced_by(&peer.name, &message.incarnation) {
            response.replaced_by = encode_resolution(resolution);
        }
        if serves(Topic::PartnerState) {
            response.revocations = Some(pb::Revocations {
                blocks_checksum: state.blocks_checksum(),
                aliases_checksum: state.aliases_checksum(None),
                disables: linked_page(&state, &peer.name, message),
            });
        }
        if serves(Topic::KmipState) {
            response.kmip_coverage = encode_own(region, Some(state.kmip_coverage(index_before)), None);
            response.kmip_disables = kmip_page(&state, &peer.name, message);
        }
        Ok(response)
    }

    /// Returns the part of a response that every paired region gets.
    fn describe_region(&self, caller: &Caller, region: &Region, position: LogPosition) -> pb::GreetResponse {
        let Caller { state, peer, .. } = caller;
        let exchange = state.exchange(&peer.name).filter(|_| state.exchanges_parcels());
        let faults = self
            .status
            .as_ref()
            .map(|status| status.faults())
            .unwrap_or_default();
        pb::GreetResponse {
            outage: faults.outage,
            write_problem: faults.write_problem,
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
            has_shipped_identities: state.has_shipped_identities(&peer.name),
            held_parcels: state.held_parcel_size(&peer.name).0 as u64,
            oldest_queued: exchange
                .and_then(|_| state.queued_changes(&peer.name, 0).next())
                .map(|change| change.number),
            newest_queued: exchange.map_or(0, |row| row.newest),
            has_former_blocks: state.former_blocks_of(peer).next().is_some(),
            position: Some(position.signed(region, self.key_ring.as_ref())),
            is_rolled_back: knows_of_own_rollback(state),
            trail_heads: self
                .witness
                .as_ref()
                .map(|witness| witness.trail_heads())
                .unwrap_or_default(),
            ..Default::default()
        }
    }

    /// Stores the endpoints in a heartbeat if they are new. After a failure, the next heartbeat repeats them.
    async fn store_endpoints(
        &self,
        caller: &Caller,
        heartbeat: &pb::GreetRequest,
        deadline: Instant,
    ) -> Result<(), ReplicationError> {
        match endpoints::newer_of_peer(&caller.state, &caller.peer, heartbeat)? {
            Some(list) if !self.applies(Condition::RolledBack, caller) => {
                endpoints::store(self.region.as_ref(), &self.clock, list, deadline).await
            }
            _ => Ok(()),
        }
    }
}
