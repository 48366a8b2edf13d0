//! Majorities, and the nodes that respond to the leader.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;

use super::Node;
use crate::type_config::{Membership, NodeId};

/// Whether `nodes` contain a majority of the voters. A joint membership needs a majority of both sets.
pub(crate) fn is_quorum(membership: &Membership, nodes: &BTreeSet<NodeId>) -> bool {
    let majority = |voters: &BTreeSet<NodeId>| voters.intersection(nodes).count() > voters.len() / 2;
    membership.get_joint_config().iter().all(majority)
}

impl Node {
    /// The leader's lease: how long it remains valid without a response from a quorum.
    pub(crate) fn lease(&self) -> Duration {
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
