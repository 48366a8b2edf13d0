//! Snapshots outside openraft's schedule, which counts only entries: on demand, for a log of large entries,
//! and after a burst of writes.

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

/// A node is quiet if it applies at most [`ENTRIES_PER_QUIET_INTERVAL_MAX`] entries in this time.
const QUIET_INTERVAL: Duration = Duration::from_secs(5);
const ENTRIES_PER_QUIET_INTERVAL_MAX: u64 = 500;

/// Builds a postponed snapshot once the node is quiet. Otherwise a new node would have to apply the long log
/// that a burst of writes has left.
pub(super) async fn snapshot_when_quiet(node: Node) {
    let core = &node.inner.core;
    let mut requested_for = None;
    loop {
        let applied_before = core.applied_index();
        tokio::time::sleep(QUIET_INTERVAL).await;

        let applied = core.applied_index();
        let current = node.inner.snapshots.current();
        let covered = current.map_or(0, |snapshot| snapshot.last.index);
        let is_quiet = applied.saturating_sub(applied_before) <= ENTRIES_PER_QUIET_INTERVAL_MAX;
        let is_log_long = applied.saturating_sub(covered) >= core.settings.quiet_snapshot_entries;
        let is_log_needed = core.peers.transfers.need_log(std::time::Instant::now());

        // The builder retries after a disk error. If openraft drops the request, the next due snapshot is built.
        if is_log_long && is_quiet && !is_log_needed && requested_for != Some(covered) {
            requested_for = Some(covered);
            if node.request_snapshot().await.is_err() {
                // The Raft core has stopped, and reports why.
                return;
            }
        }
    }
}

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
        self.snapshot_and_purge(u64::MAX, deadline).await
    }

    /// Like [`Self::trigger_snapshot`], but keeps the entries after `purged_max` in the log.
    ///
    /// # Errors
    /// As [`Self::trigger_snapshot`].
    pub async fn snapshot_and_purge(
        &self,
        purged_max: u64,
        deadline: Instant,
    ) -> Result<(), MembershipError> {
        let applied = self.view().applied_index();
        let applied = applied.ok_or_else(|| {
            MembershipError::Refused("cannot take a snapshot: no log entry has been applied yet".to_owned())
        })?;
        self.await_snapshot(applied, deadline).await?;
        self.shorten_log(applied.min(purged_max), deadline).await
    }

    /// Starts a snapshot regardless of the schedule. If one is being built, the request applies to the next due one.
    pub(super) async fn request_snapshot(&self) -> Result<(), MembershipError> {
        self.inner.snapshot_request.set();
        let triggered = self.inner.core.raft.trigger().snapshot().await;
        triggered.map_err(|error| MembershipError::Fatal(describe::fatal(&error)))
    }

    /// Builds a snapshot, unless one covers the applied entry `upto`.
    async fn await_snapshot(&self, upto: u64, deadline: Instant) -> Result<(), MembershipError> {
        let raft = &self.inner.core.raft;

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
                self.request_snapshot().await?;
                triggered_at = Some(Instant::now());
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Purges the log up to the applied entry `upto`, after building a snapshot unless one covers that entry.
    async fn shorten_log(&self, upto: u64, deadline: Instant) -> Result<(), MembershipError> {
        self.await_snapshot(upto, deadline).await?;

        let purging = self.inner.core.raft.trigger().purge_log(upto).await;
        purging.map_err(|error| MembershipError::Fatal(describe::fatal(&error)))?;
        let deadline = deadline.min(Instant::now() + PURGE_TIMEOUT);
        while self.status().purged_index < Some(upto) && Instant::now() < deadline {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}
