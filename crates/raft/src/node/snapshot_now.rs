//! Snapshots outside openraft's schedule, which counts only entries: on demand, and for a log of large entries.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Node;
use crate::describe;
use crate::error::MembershipError;

/// Polling interval for conditions that openraft has no notification for.
const POLL: Duration = Duration::from_millis(20);

/// How long a requested snapshot waits for the log to be purged.
const PURGE_TIMEOUT: Duration = Duration::from_secs(5);

/// How often the size of the log is checked.
const SIZE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long to wait for a snapshot before the size is checked again.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// Shortens the log whenever it has grown too large. Its newest entries stay for lagging followers and the archiver.
pub(super) async fn limit_log_size(node: Node) {
    loop {
        tokio::time::sleep(SIZE_CHECK_INTERVAL).await;
        let core = &node.inner.core;
        let snapshots = node.inner.snapshots.clone();
        let is_too_long = tokio::task::spawn_blocking(move || snapshots.is_log_too_long()).await;
        let applied = core.applied_index();
        let entries = applied.saturating_sub(core.log.purged().map_or(0, |last| last.index));
        if is_too_long.unwrap_or(false) && entries > 0 {
            let upto = applied - core.settings.keep_entries.min(entries / 4);
            if let Err(error) = node.shorten_log(upto, Instant::now() + SNAPSHOT_TIMEOUT).await {
                tracing::debug!(%error, "cannot shorten the log yet");
            }
        }
    }
}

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
        self.shorten_log(applied, deadline).await
    }

    /// Purges the log up to the applied entry `upto`, after building a snapshot unless one covers that entry.
    async fn shorten_log(&self, upto: u64, deadline: Instant) -> Result<(), MembershipError> {
        let raft = &self.inner.core.raft;
        let stopped = |error| MembershipError::Fatal(describe::fatal(&error));

        let mut triggered_at: Option<Instant> = None;
        while raft
            .metrics()
            .borrow_watched()
            .snapshot
            .is_none_or(|last| last.index < upto)
        {
            if Instant::now() >= deadline {
                return Err(MembershipError::Unreachable(
                    "the snapshot did not finish in time".to_owned(),
                ));
            }
            // Trigger repeatedly: a snapshot that was already being built may lack the newest entries.
            if triggered_at.is_none_or(|at| at.elapsed() > 50 * POLL) {
                self.inner.snapshot_request.set();
                raft.trigger().snapshot().await.map_err(stopped)?;
                triggered_at = Some(Instant::now());
            }
            tokio::time::sleep(POLL).await;
        }

        raft.trigger().purge_log(upto).await.map_err(stopped)?;
        let deadline = deadline.min(Instant::now() + PURGE_TIMEOUT);
        while self.status().purged_index < Some(upto) && Instant::now() < deadline {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}
