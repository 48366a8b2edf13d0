//! Snapshots on demand.

use std::time::Duration;

use tokio::time::Instant;

use super::Node;
use crate::error::MembershipError;

/// How often a condition that openraft does not announce is looked at.
const POLL: Duration = Duration::from_millis(20);

/// How long a snapshot on demand waits for the log behind it to go.
const PURGE_TIMEOUT: Duration = Duration::from_secs(5);

impl Node {
    /// Builds a snapshot of what is applied now and purges the log behind it, whatever the policy says, and returns
    /// when both are durable. The log stays if a follower is being fed from it for longer than a few seconds.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] if cannot take a snapshot: no log entry has been applied yet; [`MembershipError::Unreachable`] if it
    /// is not done by `deadline`.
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
            // One that was being built when this was called may lack the newest entries.
            if triggered_at.is_none_or(|at| at.elapsed() > 50 * POLL) {
                let triggered = raft.trigger().snapshot().await;
                triggered.map_err(|error| MembershipError::Fatal(error.to_string()))?;
                triggered_at = Some(Instant::now());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Purges the log up to `upto`, which a durable snapshot covers, as far as that can be done by `deadline`.
    async fn purge(&self, upto: u64, deadline: Instant) -> Result<(), MembershipError> {
        let raft = &self.inner.core.raft;
        let mut triggered_at: Option<Instant> = None;
        while self.status().purged_index < Some(upto) && Instant::now() < deadline {
            // openraft puts a purge off while a follower is fed from those entries, and does not come back to it.
            if triggered_at.is_none_or(|at| at.elapsed() > 10 * POLL) {
                let triggered = raft.trigger().purge_log(upto).await;
                triggered.map_err(|error| MembershipError::Fatal(error.to_string()))?;
                triggered_at = Some(Instant::now());
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}
