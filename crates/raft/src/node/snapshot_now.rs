//! Snapshots on demand.

use std::time::Duration;

use tokio::time::Instant;

use super::Node;
use crate::describe;
use crate::error::MembershipError;

/// Polling interval for conditions that openraft has no notification for.
const POLL: Duration = Duration::from_millis(20);

/// How long a requested snapshot waits for the log to be purged.
const PURGE_TIMEOUT: Duration = Duration::from_secs(5);

impl Node {
    /// Builds a snapshot of the applied state, regardless of the snapshot policy, and purges the log that it
    /// covers. Returns when both are durable. The log is kept if it is still being replicated to a follower
    /// after a few seconds.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] if no entry has been applied yet, and [`MembershipError::Unreachable`] if
    /// the snapshot is not finished by `deadline`.
    pub async fn trigger_snapshot(&self, deadline: Instant) -> Result<(), MembershipError> {
        let applied = self.view().applied_index();
        let applied = applied.ok_or_else(|| {
            MembershipError::Refused("cannot take a snapshot: no log entry has been applied yet".to_owned())
        })?;
        let raft = &self.inner.core.raft;
        let mut triggered_at: Option<Instant> = None;
        loop {
            let done = self
                .inner
                .snapshots
                .current()
                .is_some_and(|info| info.last.index >= applied);
            if done {
                return self
                    .purge(applied, deadline.min(Instant::now() + PURGE_TIMEOUT))
                    .await;
            }
            if Instant::now() >= deadline {
                return Err(MembershipError::Unreachable(
                    "the snapshot did not finish in time".to_owned(),
                ));
            }
            // Trigger repeatedly: a snapshot that was already being built may lack the newest entries.
            if triggered_at.is_none_or(|at| at.elapsed() > 50 * POLL) {
                self.inner.snapshot_request.set();
                let triggered = raft.trigger().snapshot().await;
                triggered.map_err(|error| MembershipError::Fatal(describe::fatal(&error)))?;
                triggered_at = Some(Instant::now());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Purges the log up to `upto`, which a durable snapshot must cover. Gives up without an error at
    /// `deadline`.
    async fn purge(&self, upto: u64, deadline: Instant) -> Result<(), MembershipError> {
        let raft = &self.inner.core.raft;
        let mut triggered_at: Option<Instant> = None;
        while self.status().purged_index < Some(upto) && Instant::now() < deadline {
            // openraft postpones a purge while it replicates those entries, and does not retry it.
            if triggered_at.is_none_or(|at| at.elapsed() > 10 * POLL) {
                let triggered = raft.trigger().purge_log(upto).await;
                triggered.map_err(|error| MembershipError::Fatal(describe::fatal(&error)))?;
                triggered_at = Some(Instant::now());
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}
