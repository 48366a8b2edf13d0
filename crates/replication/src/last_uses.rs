//! Reports to peer regions when access keys and roles were used here. Identities are valid in every region,
//! so an access key is unused only if no region has seen it.

use std::time::Duration;

use kms_domain::model::command::RecordLastUses;
use kms_domain::model::identity::IdentityId;
use kms_domain::model::last_use::LastUse;
use kms_domain::vocabulary::{RegionName, Timestamp};
use kms_domain::{Command, Proposal};
use kms_proto::internal::replication::v1 as pb;
use tonic::Status;

use crate::ReplicationError;
use crate::driver::{Handle, call_any, call_with_timeout};
use crate::frame::Route;

/// Timeout for one endpoint of a peer region.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

impl Handle {
    /// Has a peer region record `uses`, trying each of its endpoints in turn.
    ///
    /// # Errors
    /// When the region is not paired or is unreachable.
    pub async fn report_last_uses(
        &self,
        region: &RegionName,
        uses: &[LastUse],
    ) -> Result<(), ReplicationError> {
        let shared = &self.shared;
        let state = shared.region.state();
        let (Some(peer), Some(own)) = (state.peer(region), state.region()) else {
            return Err(ReplicationError::Dial(
                "the region is not paired with this one".to_owned(),
            ));
        };
        if self.is_rolled_back(peer) {
            return Err(ReplicationError::RolledBack);
        }
        let route = Route::between(own, peer);
        let request = &route.address(pb::ReportLastUsesRequest {
            uses: uses.iter().map(to_message).collect(),
            ..Default::default()
        });
        let reported = call_any(shared, peer, |mut client| async move {
            call_with_timeout(REPORT_TIMEOUT, client.report_last_uses(request.clone())).await
        });
        reported.await.map(drop)
    }
}

fn to_message(used: &LastUse) -> pb::ReportedUse {
    pb::ReportedUse {
        id: used.of.bare_id(),
        at_ms: used.at.0,
        service: used.service.clone(),
    }
}

/// Builds the proposal that records what `peer` reports. Times are capped at `now`, so that a peer with a
/// fast clock cannot hide later uses.
pub(crate) fn proposal(
    peer: &RegionName,
    reported: Vec<pb::ReportedUse>,
    now: Timestamp,
) -> Result<Proposal, Status> {
    let uses = reported.into_iter().map(|used| {
        Some(LastUse {
            of: IdentityId::from_bare_id(&used.id)?,
            at: Timestamp(used.at_ms).min(now),
            region: peer.clone(),
            service: used.service,
        })
    });
    let uses = uses.collect::<Option<_>>();
    let uses = uses
        .ok_or_else(|| Status::invalid_argument("a reported use names neither an access key nor a role"))?;
    Ok(Proposal::internal(
        now,
        Command::RecordLastUses(RecordLastUses { uses }),
    ))
}
