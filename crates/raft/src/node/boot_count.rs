//! Announces this node's boot count and nonce to its peers, and raises the count periodically.
//!
//! A peer that has seen a higher count for this disk rejects the announcement, which stops the node. The
//! count is raised only after a peer has accepted the current one. An old copy that is left running therefore
//! cannot overtake the disk that it was copied from.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kms_proto::internal::raft::v1 as pb;
use kms_storage::DataFolder;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Core;
use crate::network::CallError;
use crate::type_config::NodeId;

/// Delay before the announcement is repeated to members that have not accepted it.
const PAUSE: Duration = Duration::from_secs(1);

/// Timeout for one announcement.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts the task, which runs until `cancel` or until the node stops.
pub(super) fn start(core: &Arc<Core>, disk: Arc<DataFolder>, cancel: CancellationToken) {
    let core = Arc::clone(core);
    tokio::spawn(async move {
        tokio::select! {
            () = run(&core, &disk) => {}
            () = cancel.cancelled() => {}
        }
    });
}

async fn run(core: &Core, disk: &DataFolder) {
    let interval = Duration::from_millis(core.settings.boot_count_interval_ms);
    while core.observed.stopped.borrow().is_none() {
        let raise_at = Instant::now() + interval;
        let mut accepted_by = BTreeSet::new();
        while accepted_by.is_empty() || Instant::now() < raise_at {
            announce(core, &mut accepted_by).await;
            if core.observed.stopped.borrow().is_some() {
                return;
            }

            let now = Instant::now();
            let again_at = now + PAUSE;
            let wake_at = if now < raise_at {
                again_at.min(raise_at)
            } else {
                again_at
            };
            tokio::time::sleep_until(wake_at).await;
        }

        if let Err(error) = disk.raise_boot_count().await {
            // A failed write poisons the log, which also stops the node.
            tracing::error!(%error, "failed to raise the boot count");
        }
    }
}

/// Calls every other member that has not accepted the current boot count. Any members-only call would do,
/// because the count is in the header.
async fn announce(core: &Core, accepted_by: &mut BTreeSet<NodeId>) {
    let membership = Arc::clone(&core.observed.membership.borrow());
    let mut calls = JoinSet::new();
    for (node_id, member) in membership.nodes() {
        if *node_id == core.local.node_id() || accepted_by.contains(node_id) {
            continue;
        }
        let peer = core.peers.shared(*node_id, member);
        calls.spawn(async move {
            let message = pb::ReadClockRequest {
                header: peer.header(),
            };
            let response: Result<pb::ReadClockResponse, CallError> = peer
                .call(message, RESPONSE_TIMEOUT, |mut client, request| async move {
                    client.read_clock(request).await
                })
                .await;
            response.map(|_| peer.node_id())
        });
    }
    while let Some(response) = calls.join_next().await {
        if let Ok(Ok(node_id)) = response {
            accepted_by.insert(node_id);
        }
    }
}
