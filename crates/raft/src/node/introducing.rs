//! Introducing this node to members that do not know it, because it joined while they were away.

use std::sync::Arc;
use std::time::Duration;

use kms_proto::internal::raft::v1 as pb;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::Core;
use crate::network::CallError;
use crate::type_config::NodeId;
use crate::wire::stored_membership_to_pb;

/// The time for one answer: the other asks those whom the membership names.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The wait before somebody who did not believe this node is told again.
const PAUSE: Duration = Duration::from_millis(100);

/// Starts the task, which ends with `cancel`.
pub(super) fn start(core: &Arc<Core>, cancel: CancellationToken) {
    let core = Arc::clone(core);
    tokio::spawn(async move {
        let introducing = async {
            loop {
                let strangers = core.local.word.strangers().await;
                let mut telling = JoinSet::new();
                for node_id in strangers {
                    let core = Arc::clone(&core);
                    telling.spawn(async move { introduce(&core, node_id).await });
                }
                let told = telling.join_all().await;
                if !told.into_iter().all(|believed| believed) {
                    tokio::time::sleep(PAUSE).await;
                }
            }
        };
        cancel.run_until_cancelled(introducing).await;
    });
}

/// Brings a member the membership that this node has, and tells whether it is believed.
async fn introduce(core: &Core, node_id: NodeId) -> bool {
    let Some(peer) = core.peer(node_id) else {
        return true;
    };
    let membership = Arc::clone(&core.observed.membership.borrow());
    let message = pb::IntroduceRequest {
        header: peer.header(),
        membership: Some(stored_membership_to_pb(&membership)),
    };
    let answer: Result<pb::IntroduceResponse, CallError> = peer
        .call(message, ANSWER_TIMEOUT, |mut client, request| async move {
            client.introduce(request).await
        })
        .await;
    match answer {
        Ok(answer) => answer.believed,
        Err(error) => {
            tracing::debug!(%error, "failed to introduce this node to a member");
            false
        }
    }
}
