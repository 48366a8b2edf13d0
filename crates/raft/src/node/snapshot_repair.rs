//! Replaces a damaged snapshot with a new one of the applied state.
//!
//! Like every snapshot, the new one is published only if its rows match the state hash, which the node has
//! updated with each applied entry. Damage in memory therefore does not reach the disk.

use std::time::{Duration, Instant};

use kms_storage::SnapshotHealth;

use super::Node;

/// The pause between checks. It doubles while the snapshot stays damaged, to spare a failing disk.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(16);

/// Checks the snapshot, and requests a new one whenever it is damaged, until the node stops.
pub(super) async fn repair_snapshots(node: Node) {
    let mut pause = PAUSE_MIN;
    loop {
        tokio::time::sleep(pause).await;
        let snapshots = node.inner.snapshots.clone();
        let is_damaged = tokio::task::spawn_blocking(move || snapshots.check(Instant::now())).await;
        if !is_damaged.unwrap_or(false) {
            pause = PAUSE_MIN;
            continue;
        }

        if node.request_snapshot().await.is_err() {
            // The Raft core has stopped, and reports why.
            return;
        }
        pause = PAUSE_MAX.min(pause * 2);
    }
}

impl Node {
    /// Returns what the checks of this node's snapshot have found.
    pub fn snapshot_health(&self) -> SnapshotHealth {
        self.inner.snapshots.health()
    }
}
