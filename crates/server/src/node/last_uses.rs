//! Writes the last uses of access keys and roles to the log, and reports them to peer regions.
//!
//! A node that crashes loses up to [`FLUSH_INTERVAL`] of uses. Reports for an unreachable region are retried
//! for as long as the node runs.

use futures_util::future::join_all;
use kms_domain::model::command::RecordLastUses;
use kms_domain::model::last_use::{LAST_USES_PER_COMMAND_MAX, LastUse};
use kms_domain::vocabulary::RegionName;
use kms_domain::{Command, Proposal};
use kms_platform::clock::Clock;
use kms_raft::Node;
use kms_service::last_uses::{PendingUses, UseQueue};
use kms_service::usage::FLUSH_INTERVAL;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

/// The longest wait for one proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest that the last flush may delay a shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// Writes pending uses to the log and reports them to peer regions.
#[derive(Clone)]
pub(super) struct LastUseFlusher {
    pub(super) raft: Node,
    pub(super) replication: kms_replication::Handle,
    pub(super) clock: Clock,
    pub(super) pending: Arc<PendingUses>,
}

impl LastUseFlusher {
    /// Flushes periodically until the node stops.
    pub(super) async fn flush_periodically(self) {
        let mut tick = interval_at(Instant::now() + FLUSH_INTERVAL, FLUSH_INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            self.flush().await;
        }
    }

    /// Flushes once more before the node stops.
    pub(super) async fn flush_at_shutdown(&self) {
        if timeout(SHUTDOWN_TIMEOUT, self.flush()).await.is_err() {
            tracing::debug!("not every region has recorded the last uses of access keys and roles");
        }
    }

    async fn flush(&self) {
        let pending = &self.pending;
        let peers = pending.of_peers(&self.raft.view().state);

        for batch in pending.local.waiting().chunks(LAST_USES_PER_COMMAND_MAX) {
            if let Err(error) = self.record(batch).await {
                tracing::debug!(%error, "the last uses of access keys and roles will be recorded later");
                break;
            }
            for queue in peers.values() {
                batch.iter().cloned().for_each(|used| queue.add(used));
            }
            pending.local.remove(batch);
        }

        join_all(peers.iter().map(|(region, queue)| self.report(region, queue))).await;
    }

    async fn record(&self, batch: &[LastUse]) -> Result<(), String> {
        let proposal = Proposal::internal(
            self.clock.now(),
            Command::RecordLastUses(RecordLastUses { uses: batch.to_vec() }),
        );
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        let applied = self.raft.propose(&proposal, deadline).await;
        let reply = applied.map_err(|error| error.to_string())?.reply;
        reply.map(drop).map_err(|refusal| refusal.to_string())
    }

    async fn report(&self, region: &RegionName, queue: &UseQueue) {
        for batch in queue.waiting().chunks(LAST_USES_PER_COMMAND_MAX) {
            if let Err(error) = self.replication.report_last_uses(region, batch).await {
                tracing::debug!(%error, %region, "cannot report uses of access keys and roles; will retry");
                return;
            }
            queue.remove(batch);
        }
    }
}
