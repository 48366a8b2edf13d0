//! Has a restored region compare its multi-Region keys with its partners' records of them, before it lifts its fence.

use kms_domain::model::lost_revocations::{ListLostRevocations, LostRevocation};
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::GrantId;
use kms_domain::{Command, Row, State};
use kms_proto::internal::replication::v1 as pb;
use kms_raft::decode_row;
use std::sync::Arc;
use tonic::{Code, Response};

use super::sending::commit;
use crate::ReplicationError;
use crate::driver::Shared;
use crate::driver::connection::call_promptly;
use crate::frame::Route;
use crate::limits::FORWARDED_RESPONSE_BYTES_MAX;

/// An item can have two policies, and this many of those fit in a log entry.
const ITEMS_PER_COMMAND: usize = 4;

/// Returns a running partner whose records this fenced region has yet to compare.
pub(crate) fn uncompared_partner<'s>(shared: &Shared, state: &'s State) -> Option<&'s Arc<PeerRegion>> {
    state.sites().find(|peer| {
        state.exchange(&peer.name).is_none()
            && shared.partners.contains(&peer.name)
            && shared.responds(&peer.name)
            && shared.levels.is_served(peer)
    })
}

/// Lists the revocations that a partner's records show and `state` lacks.
pub(crate) async fn compare_records(
    shared: &Shared,
    state: &State,
    partner: &PeerRegion,
) -> Result<(), ReplicationError> {
    let mut request = Route::between(&*shared.own_region()?, partner).address(pb::ListKeyRecordsRequest {
        known: state.last_restored_change(&partner.name),
        ..Default::default()
    });
    let list = |found, compared| Command::ListLostRevocations(ListLostRevocations { found, compared });

    loop {
        let page = fetch(shared, partner, &request).await?;
        let mut found = Vec::new();
        for record in &page.records {
            let lost = revocations_in(state, record);
            found.extend(lost.ok_or(ReplicationError::InvalidResponse("a record is malformed"))?);
        }
        for items in found.chunks(ITEMS_PER_COMMAND) {
            commit(shared, list(items.to_vec(), None)).await?;
        }

        request.after = page.next;
        if request.after.is_none() {
            return commit(shared, list(Vec::new(), Some(partner.name.clone()))).await;
        }
    }
}

async fn fetch(
    shared: &Shared,
    partner: &PeerRegion,
    request: &pb::ListKeyRecordsRequest,
) -> Result<pb::ListKeyRecordsResponse, ReplicationError> {
    let timeout = shared.limits.call_timeout;
    Box::pin(call_promptly(shared, partner, timeout, |client| async move {
        let mut client = client.max_decoding_message_size(FORWARDED_RESPONSE_BYTES_MAX);
        match client.list_key_records(request.clone()).await {
            // A site that does not take this one for its partner keeps no records.
            Err(status) if status.code() == Code::PermissionDenied => Ok(Response::new(Default::default())),
            outcome => outcome,
        }
    }))
    .await
}

fn revocations_in(state: &State, record: &pb::KeyRecord) -> Option<Vec<LostRevocation>> {
    let Ok(Row::PeerKey(settings)) = decode_row(&record.row) else {
        return None;
    };
    let grants = record.grants.iter().map(|id| id[..].try_into().ok().map(GrantId));
    Some(state.revocations_in_record(&settings, &grants.collect::<Option<_>>()?))
}
