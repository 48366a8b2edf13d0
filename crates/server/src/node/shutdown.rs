//! Graceful shutdown: transfers leadership, drains the requests in flight, and then stops replication and
//! Raft.

use super::last_uses::LastUseFlusher;
use super::listeners::Listeners;
use super::{Running, key_usages};
use kms_raft::Node;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long the leader waits for another node to take over leadership.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Shuts the node down. This takes at most `LEADER_TRANSFER_TIMEOUT`, twice the configured drain time, the
/// timeouts of the last-use flushes and of the last upload to the audit archive, and the final disk writes.
pub(super) async fn shut_down(running: &Running, mut listeners: Listeners, last_uses: &LastUseFlusher) {
    running.readiness.close();
    transfer_leadership(&running.raft).await;
    let drain = running.config.limits.drain();
    if timeout(drain, listeners.drain_public()).await.is_err() {
        tracing::warn!("aborting the requests that did not finish within limits.drain_ms_max");
    }

    tokio::join!(
        key_usages::flush_at_shutdown(&running.raft, &running.clock, &running.usage),
        running.key_stores.hsm.flush_at_shutdown(),
        last_uses.flush_at_shutdown()
    );
    running.audit.sign().await;

    running.replication.shutdown().await;
    running.raft.shutdown().await;
    running.audit.archive_at_shutdown().await;

    if timeout(drain, listeners.drain_internal()).await.is_err() {
        tracing::debug!("peers did not close their connections in time");
    }
    listeners.abort();
    tracing::info!("the node has shut down");
}

/// If this node is the leader, transfers leadership to the reachable voter with the longest log, if there is
/// one.
async fn transfer_leadership(node: &Node) {
    if !node.is_leader() {
        return;
    }
    let Some(successor) = node.successor() else {
        return;
    };
    let deadline = Instant::now() + LEADER_TRANSFER_TIMEOUT;
    match node.transfer_leader(successor, deadline).await {
        Ok(()) => tracing::info!(successor, "transferred leadership"),
        Err(error) => tracing::warn!(%error, "cannot transfer leadership before shutdown"),
    }
}
