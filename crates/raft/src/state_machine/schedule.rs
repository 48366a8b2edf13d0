//! Spaces the snapshots of a large state further apart.
//!
//! openraft asks for a snapshot after a fixed number of entries, but a snapshot costs as much as the whole
//! state. Waiting until the log has grown by half the size of the last snapshot keeps the cost per entry
//! constant during heavy writes, and still limits the size of the log. A quiet node requests a snapshot sooner.
//!
//! A due snapshot also waits while a member needs the log for a transfer. The limit on the size of the log bounds that.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use crate::network::SnapshotTransfers;

/// A snapshot up to this size is cheap, and is never postponed.
const CHEAP_SNAPSHOT_BYTES_MAX: u64 = 16 << 20;

/// Bytes counted for each entry in addition to its proposal, so that small entries do not make a replay long.
const ENTRY_OVERHEAD_BYTES: u64 = 256;

/// Exempts the next snapshot from postponement. openraft does not tell the state machine whether a snapshot
/// was requested or is merely due.
#[derive(Clone, Default)]
pub(crate) struct SnapshotRequest(Arc<AtomicBool>);

impl SnapshotRequest {
    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Decides whether a snapshot that openraft asks for is built.
#[derive(Default)]
pub(super) struct SnapshotSchedule {
    pub(super) request: SnapshotRequest,
    pub(super) transfers: SnapshotTransfers,
    /// The size of the proposals that this process has applied since it last started a snapshot.
    proposal_bytes: u64,
}

impl SnapshotSchedule {
    pub(super) fn record_proposal(&mut self, bytes: usize) {
        self.proposal_bytes += bytes as u64;
    }

    /// Returns whether to start a snapshot, `entries` after one of `snapshot_bytes`.
    pub(super) fn try_start(&mut self, entries: u64, snapshot_bytes: u64) -> bool {
        let log_bytes = self.proposal_bytes + entries * ENTRY_OVERHEAD_BYTES;
        let is_worthwhile = snapshot_bytes <= CHEAP_SNAPSHOT_BYTES_MAX || log_bytes >= snapshot_bytes / 2;
        let starts = self.request.0.swap(false, Ordering::SeqCst)
            || (is_worthwhile && !self.transfers.need_log(Instant::now()));
        if starts {
            self.proposal_bytes = 0;
        }
        starts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGE: u64 = 400 << 20;

    #[test]
    fn small_snapshot_is_never_postponed() {
        assert!(SnapshotSchedule::default().try_start(1, CHEAP_SNAPSHOT_BYTES_MAX));
    }

    #[test]
    fn large_snapshot_waits_for_many_or_large_entries() {
        let mut schedule = SnapshotSchedule::default();
        assert!(!schedule.try_start(20_000, LARGE));
        assert!(schedule.try_start(1_000_000, LARGE));
        schedule.record_proposal(200 << 20);
        assert!(schedule.try_start(20_000, LARGE));
        assert!(!schedule.try_start(20_000, LARGE), "the count starts again");
    }

    #[test]
    fn request_exempts_one_snapshot() {
        let mut schedule = SnapshotSchedule::default();
        schedule.request.clone().set();
        assert!(schedule.try_start(1, LARGE));
        assert!(!schedule.try_start(1, LARGE));
    }
}
