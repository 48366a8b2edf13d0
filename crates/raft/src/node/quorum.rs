//! Detects the loss of quorum. The only sign of it is silence: a leader gets no responses from a majority, or
//! a follower gets no messages from a leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::Node;
use crate::type_config::{Membership, NodeId};

/// Leases of silence after which this node reports the quorum as lost. Longer than a leader election takes.
pub(super) const QUORUM_LOSS_LEASES: u32 = 4;

/// Whether `nodes` contain a majority of the voters. A joint membership needs a majority of both sets.
pub(crate) fn is_quorum(membership: &Membership, nodes: &BTreeSet<NodeId>) -> bool {
    let majority = |voters: &BTreeSet<NodeId>| voters.intersection(nodes).count() > voters.len() / 2;
    membership.get_joint_config().iter().all(majority)
}

/// The time of the last evidence of a quorum: a message from the leader or, on the leader, responses from a
/// majority.
#[derive(Debug)]
pub(crate) struct QuorumContact {
    begin: Instant,
    /// Milliseconds since `begin`.
    last: AtomicU64,
}

impl Default for QuorumContact {
    fn default() -> Self {
        Self {
            begin: Instant::now(),
            last: AtomicU64::new(0),
        }
    }
}

impl QuorumContact {
    /// Records that there is a quorum now.
    pub(crate) fn now(&self) {
        self.last.fetch_max(self.elapsed_ms(), Ordering::Relaxed);
    }

    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Time since the last evidence of a quorum, or since startup if there was none.
    pub(super) fn silence(&self) -> Duration {
        let last = self.last.load(Ordering::Relaxed);
        Duration::from_millis(self.elapsed_ms().saturating_sub(last))
    }
}

impl Node {
    /// Whether this node has had evidence of a quorum within the last few leases. On the leader, the evidence
    /// is responses from a majority of voters. On other nodes, it is a message from the leader.
    ///
    /// Call this at least once per lease, because the leader's evidence is only sampled here. Performs no
    /// I/O.
    pub fn has_quorum(&self) -> bool {
        let core = &self.inner.core;
        let lease = self.lease();
        if self.is_leader() {
            let alive = self.responded_within(lease);
            let membership = Arc::clone(&core.observed.membership.borrow());
            if is_quorum(membership.membership(), &alive) {
                core.quorum_contact.now();
            }
        }
        core.quorum_contact.silence() < lease * QUORUM_LOSS_LEASES
    }

    /// The leader's lease: how long it remains valid without a response from a quorum.
    pub fn lease(&self) -> Duration {
        self.inner.core.settings.lease()
    }

    /// The nodes that responded to this leader `within` the given time, including itself.
    pub(super) fn responded_within(&self, within: Duration) -> BTreeSet<NodeId> {
        let metrics = self.inner.core.raft.metrics().borrow_watched().clone();
        let heartbeats = metrics.heartbeat.unwrap_or_default().into_iter();
        let recent = heartbeats.filter(|(_, at)| at.as_ref().is_some_and(|at| at.elapsed() < within));
        let own_id = self.node_id();
        recent.map(|(id, _)| id).chain(std::iter::once(own_id)).collect()
    }
}
