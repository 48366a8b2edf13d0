//! Introduces this node to members that do not know it, because it joined while they were down.

use std::sync::Arc;
use std::time::Duration;

use kms_proto::internal::raft::v1 as pb;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::Core;
use crate::network::CallError;
use crate::type_config::NodeId;
use crate::wire::stored_membership_to_pb;

/// Timeout for an introduction. It includes the time that the member needs to query the other voters.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay before introductions are repeated after one was not accepted.
const PAUSE: Duration = Duration::from_millis(100);

/// Starts the introduction task, which runs until `cancel`.
pub(super) fn start(core: &Arc<Core>, cancel: CancellationToken) {
    let core = Arc::clone(core);
    tokio::spawn(async move {
        let introducing = async {
            loop {
                let unaware_members = core.local.reports.unaware_members().await;

                let mut calls = JoinSet::new();
                for node_id in unaware_members {
                    let core = Arc::clone(&core);
                    calls.spawn(async move { introduce(&core, node_id).await });
                }

                let results = calls.join_all().await;
                if !results.into_iter().all(|accepted| accepted) {
                    tokio::time::sleep(PAUSE).await;
                }
            }
        };
        cancel.run_until_cancelled(introducing).await;
    });
}

/// Presents this node's membership to a member. Returns `false` if the introduction failed or was not
/// accepted.
async fn introduce(core: &Core, node_id: NodeId) -> bool {
    let Some(peer) = core.peer(node_id) else {
        return true;
    };
    let membership = Arc::clone(&core.observed.membership.borrow());
    let message = pb::IntroduceRequest {
        header: peer.header(),
        membership: Some(stored_membership_to_pb(&membership)),
    };
    let response: Result<pb::IntroduceResponse, CallError> = peer
        .call(message, RESPONSE_TIMEOUT, |mut client, request| async move {
            client.introduce(request).await
        })
        .await;
    match response {
        Ok(response) => response.accepted,
        Err(error) => {
            tracing::debug!(%error, "failed to introduce this node to a member");
            false
        }
    }
}
