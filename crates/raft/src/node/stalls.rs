//! Detects a log that makes no progress although the members respond, as happens when a link drops large
//! packets. Heartbeats and probes are small, so they do not show such a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use kms_proto::internal::raft::v1::Fitness;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::{Core, Node, is_quorum};
use crate::type_config::NodeId;

/// A responding member that stores none of its missing entries for this long is reported.
const MEMBER_STALL_MAX: Duration = Duration::from_secs(30);

/// How long a resignation stays in the status. Its cause shows again only with the next large change.
const RESIGNATION_REPORTED_FOR: Duration = Duration::from_secs(600);

/// The stalls that a node has observed as the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogStalls {
    /// How long entries have waited without any commit, if that is longer than an election takes.
    pub commits: Option<Duration>,
    /// The time since this node resigned because its commits had stalled, if that happened recently.
    pub resigned: Option<Duration>,
    /// The members that respond, but store no entries.
    pub members: Vec<NodeId>,
}

/// Measures how long a log position has stayed the same.
#[derive(Clone, Copy, Default)]
struct Waiting(Option<(u64, Instant)>);

impl Waiting {
    /// Returns the next state. `position` is `None` if no progress is expected.
    fn at(self, position: Option<u64>) -> Self {
        let unchanged = self.0.filter(|(before, _)| Some(*before) == position);
        Self(unchanged.or_else(|| Some((position?, Instant::now()))))
    }

    fn longer_than(self, limit: Duration) -> Option<Duration> {
        self.0
            .map(|(_, since)| since.elapsed())
            .filter(|waited| *waited >= limit)
    }
}

#[derive(Default)]
pub(super) struct StallMonitor {
    commits: Waiting,
    /// Like `commits`, but counts only while another leader could help.
    avoidable: Waiting,
    members: BTreeMap<NodeId, Waiting>,
    resigned_at: Option<Instant>,
}

impl Core {
    fn stalls(&self) -> MutexGuard<'_, StallMonitor> {
        self.stalls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Samples the progress of the log. Returns a successor if this leader must resign.
    pub(super) fn check_progress(&self) -> Option<NodeId> {
        let (leads, last) = (self.observed.leadership.borrow().leads, self.last_log_index());
        let pending = |index: u64| (leads && index < last).then_some(index);
        let committed = self.raft.metrics().borrow_watched().local_committed;
        let committed = pending(committed.map_or(0, |id| id.index));
        let successor = committed.and_then(|committed| self.successor_for_stall(committed));
        let responding = self.peers.disks.responded_within(self.settings.outage_limit());

        let mut stalls = self.stalls();
        let members = responding.into_keys().map(|id| {
            let waiting = stalls.members.get(&id).copied().unwrap_or_default();
            let position = match self.peers.transfers.progress_of(id) {
                Some(transfer) if transfer.is_installing() => None,
                Some(transfer) => pending(self.matched_index(id)).map(|index| index + transfer.sent_chunks),
                None => pending(self.matched_index(id)),
            };
            (id, waiting.at(position))
        });
        stalls.members = members.collect();
        stalls.commits = stalls.commits.at(committed);
        stalls.avoidable = stalls.avoidable.at(successor.and(committed));
        stalls.avoidable.longer_than(2 * self.settings.fault_limit())?;
        *stalls = StallMonitor {
            resigned_at: Some(Instant::now()),
            ..StallMonitor::default()
        };
        successor
    }

    /// Returns a successor, if the healthy voters could elect one without this node. Returns `None` while a commit
    /// needs a voter that is catching up, because an election would only interrupt that.
    fn successor_for_stall(&self, committed: u64) -> Option<NodeId> {
        let membership = Arc::clone(&self.observed.membership.borrow());
        let disks = self.peers.disks.responded_within(self.settings.outage_limit());
        let mut healthy = BTreeSet::new();
        let mut current = BTreeSet::from([self.local.node_id()]);
        for id in membership.voter_ids() {
            let report = self.links().report_of(id).cloned();
            let is_full = disks.get(&id).is_some_and(Option::is_some);
            if let Some(report) =
                report.filter(|report| report.fitness() == Fitness::FullyConnected && !is_full)
            {
                healthy.insert(id);
                current
                    .extend((report.last_log_index.max(self.matched_index(id)) >= committed).then_some(id));
            }
        }
        let can_help = [&healthy, &current]
            .into_iter()
            .all(|nodes| is_quorum(membership.membership(), nodes));
        self.best_successor(|id, _| can_help && current.contains(&id))
    }
}

impl Node {
    /// Returns the stalls of the log that this node knows of.
    pub fn log_stalls(&self) -> LogStalls {
        let core = &self.inner.core;
        let stalls = core.stalls();
        let members = stalls.members.iter();
        LogStalls {
            commits: stalls.commits.longer_than(core.settings.outage_limit()),
            resigned: stalls
                .resigned_at
                .map(|at| at.elapsed())
                .filter(|age| *age < RESIGNATION_REPORTED_FOR),
            members: members
                .filter_map(|(id, waiting)| waiting.longer_than(MEMBER_STALL_MAX).map(|_| *id))
                .collect(),
        }
    }
}
