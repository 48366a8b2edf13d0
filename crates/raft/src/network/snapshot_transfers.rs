//! Tracks how far this node has sent a snapshot to each member. The member's log position does not show that.
//!
//! A transfer is useful only if the log still has the entries after its snapshot, so it also postpones the next snapshot,
//! and with it the next purge.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::type_config::NodeId;

/// The state of a running transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TransferProgress {
    /// The most chunks that the member has had. A transfer that starts again makes no progress until it gets further.
    pub(crate) sent_chunks: u64,
    pub(crate) total_chunks: u64,
}

impl TransferProgress {
    /// Whether the member has every chunk. `consensus.snapshot_timeout_s` limits how long that lasts.
    pub(crate) const fn is_installing(self) -> bool {
        self.sent_chunks == self.total_chunks
    }
}

#[derive(Default)]
struct LastTransfer {
    snapshot_name: String,
    progress: TransferProgress,
    /// A cancelled attempt may end after the next has started.
    running_attempts: usize,
    /// When the member first responded to a running attempt. One that is down must not postpone anything.
    responding_since: Option<Instant>,
    /// The end of the time that the member gets after an attempt, to resume it or to fetch the later entries.
    grace_until: Option<Instant>,
}

/// The last transfer to each member. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct SnapshotTransfers(Arc<Mutex<BTreeMap<NodeId, LastTransfer>>>);

impl SnapshotTransfers {
    /// Returns the progress of the transfer to `member`, if one is running.
    pub(crate) fn progress_of(&self, member: NodeId) -> Option<TransferProgress> {
        let transfers = self.lock();
        let running = transfers.get(&member).filter(|last| last.running_attempts > 0);
        running.map(|last| last.progress)
    }

    /// Whether a member needs the entries after the current snapshot, because it is receiving that or just has.
    pub(crate) fn need_log(&self, now: Instant) -> bool {
        self.lock()
            .values()
            .any(|last| last.responding_since.is_some() || last.grace_until > Some(now))
    }

    /// Starts an attempt, which runs until the result is dropped.
    pub(super) fn start(
        &self,
        member: NodeId,
        snapshot_name: &str,
        total_chunks: u64,
    ) -> TransferAttempt<'_> {
        let mut transfers = self.lock();
        let last = transfers.entry(member).or_default();
        if last.snapshot_name != snapshot_name || last.progress.is_installing() {
            snapshot_name.clone_into(&mut last.snapshot_name);
            last.progress = TransferProgress {
                sent_chunks: 0,
                total_chunks,
            };
        }
        last.running_attempts += 1;

        TransferAttempt {
            transfers: self,
            member,
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, LastTransfer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One attempt to send a snapshot and have it installed.
pub(super) struct TransferAttempt<'a> {
    transfers: &'a SnapshotTransfers,
    member: NodeId,
}

impl TransferAttempt<'_> {
    /// Records that the member has this many chunks.
    pub(super) fn record(&self, chunks: u64) {
        if let Some(last) = self.transfers.lock().get_mut(&self.member) {
            last.progress.sent_chunks = last.progress.sent_chunks.max(chunks);
            last.responding_since.get_or_insert_with(Instant::now);
        }
    }
}

impl Drop for TransferAttempt<'_> {
    fn drop(&mut self) {
        if let Some(last) = self.transfers.lock().get_mut(&self.member) {
            last.running_attempts -= 1;
            // The slower the link, the more entries have accumulated, so the grace is as long as the attempt.
            if let Some(since) = last.responding_since.take() {
                last.grace_until = last.grace_until.max(Some(Instant::now() + since.elapsed()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_transfer_advances_only_beyond_the_last_attempt() {
        let transfers = SnapshotTransfers::default();
        let sent = || transfers.progress_of(2).map(|progress| progress.sent_chunks);

        transfers.start(2, "first", 9).record(5);
        assert_eq!(sent(), None);

        let attempt = transfers.start(2, "first", 9);
        attempt.record(1);
        assert_eq!(sent(), Some(5));
        attempt.record(9);
        assert!(transfers.progress_of(2).unwrap().is_installing());
        drop(attempt);

        let _attempt = transfers.start(2, "second", 9);
        assert_eq!(sent(), Some(0));
    }

    #[test]
    fn only_a_member_that_responds_needs_the_log() {
        let transfers = SnapshotTransfers::default();
        let much_later = Instant::now() + std::time::Duration::from_secs(3_600);

        let attempt = transfers.start(2, "first", 9);
        assert!(!transfers.need_log(Instant::now()));
        attempt.record(0);
        assert!(transfers.need_log(much_later));

        let before_the_end = Instant::now();
        drop(attempt);
        assert!(transfers.need_log(before_the_end) && !transfers.need_log(much_later));
    }
}
