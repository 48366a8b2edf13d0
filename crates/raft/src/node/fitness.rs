//! Probes the other members, and moves the leadership to a voter that is fitter to lead.
//!
//! Raft replaces only a leader that falls silent. A leader with a hung disk or one-way links keeps sending
//! heartbeats, so it has to resign. `docs/internals/availability.md` explains why that suffices.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use kms_proto::internal::raft::v1 as pb;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior};

use super::links::{Links, Probe};
use super::{Core, Node};
use crate::network::Peer;
use crate::settings::PROBE_INTERVAL;
use crate::type_config::NodeId;

/// How often a leader compares its fitness with that of the other voters.
const COMPARISON_INTERVAL: Duration = Duration::from_millis(200);

/// Probes each other member periodically, with at most one probe in flight for each.
pub(super) async fn probe_members(core: Arc<Core>) {
    let mut tick = tokio::time::interval(PROBE_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut probes = FuturesUnordered::new();
    let mut in_flight = BTreeSet::new();
    while core.observed.stopped.borrow().is_none() {
        tokio::select! {
            _ = tick.tick() => {
                let membership = Arc::clone(&core.observed.membership.borrow());
                for (id, member) in membership.nodes() {
                    if *id != core.local.node_id() && !in_flight.contains(id) {
                        in_flight.insert(*id);
                        probes.push(probe(core.peers.shared(*id, member), core.settings.fault_limit()));
                    }
                }
            }
            Some((id, result)) = probes.next() => {
                in_flight.remove(&id);
                let membership = Arc::clone(&core.observed.membership.borrow());
                core.links().record(membership.membership(), id, result);
            }
        }
    }
}

/// Calls ReadClock for the member's report. The response's boot count is not checked, because that
/// can wait for this node's disk. A report is only a hint, on which no guarantee depends.
async fn probe(peer: Peer, timeout: Duration) -> (NodeId, Probe) {
    let message = pb::ReadClockRequest {
        header: peer.header(),
    };
    let response = peer.exchange(message, timeout, |mut client, request| async move {
        client.read_clock(request).await
    });
    let result = match response.await {
        Ok((response, header)) if header.store_id[..] == peer.member().store_id.0 => {
            Probe::Responded(response.links.unwrap_or_default())
        }
        _ => Probe::Failed,
    };
    (peer.node_id(), result)
}

/// Transfers the leadership when commits stall, or when a fitter voter has existed for a while. The delay lets
/// all reports catch up with a fault, which may have hit that voter too.
pub(super) async fn resign_when_unfit(core: Arc<Core>) {
    let mut unfit_since = None;
    loop {
        tokio::time::sleep(COMPARISON_INTERVAL).await;
        if let Some(to) = core.check_progress() {
            core.resign(to, "the entries of this node do not reach a majority")
                .await;
        }

        let Some(to) = core.fitter_voter() else {
            unfit_since = None;
            continue;
        };
        let since = *unfit_since.get_or_insert_with(Instant::now);
        if since.elapsed() < core.settings.fault_limit() {
            continue;
        }

        unfit_since = None;
        let reason = match core.link_report() {
            report if report.slow_disk => "a disk of this node is slow or hangs",
            _ => "another node is better connected to a working majority",
        };
        core.resign(to, reason).await;
    }
}

impl Core {
    /// Transfers the leadership. If `to` lacks entries, the other voters hold an ordinary election instead. This
    /// node stays out of it, because it has the longest log and would win.
    async fn resign(&self, to: NodeId, reason: &str) {
        tracing::warn!(to, "transferring leadership, because {reason}");
        self.raft.runtime_config().elect(false);
        if self.raft.trigger().transfer_leader(to).await.is_ok() {
            let mut leadership = self.observed.leadership.clone();
            let replaced = leadership.wait_for(|seen| !seen.leads && seen.leader.is_some());
            let _ = tokio::time::timeout(self.settings.outage_limit(), replaced).await;
        }
        self.raft.runtime_config().elect(true);
    }

    pub(super) fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the report with which this node responds to a probe.
    pub(crate) fn link_report(&self) -> pb::LinkReport {
        let slow_disk = self.disk_latency() >= self.settings.fault_limit() / 2;
        let membership = Arc::clone(&self.observed.membership.borrow());
        pb::LinkReport {
            last_log_index: self.last_log_index(),
            ..self.links().report(membership.membership(), slow_disk)
        }
    }

    /// On the leader: chooses the fittest of the other voters that `accept` allows, and among equals the one
    /// with the longest log. `accept` receives each voter's id and its fitness, if that is known.
    pub(super) fn best_successor(
        &self,
        accept: impl Fn(NodeId, Option<pb::Fitness>) -> bool,
    ) -> Option<NodeId> {
        let matched = self.raft.metrics().borrow_watched().replication.clone()?;
        let membership = Arc::clone(&self.observed.membership.borrow());
        let links = self.links();
        let others = membership.voter_ids().filter(|id| *id != self.local.node_id());
        others
            .filter(|id| accept(*id, links.fitness_of(*id)))
            .max_by_key(|id| {
                let fitness = links.fitness_of(*id).unwrap_or(pb::Fitness::FullyConnected);
                (fitness, matched.get(id).copied().flatten().map(|last| last.index))
            })
    }

    fn fitter_voter(&self) -> Option<NodeId> {
        let leads = self.observed.leadership.borrow().leads;
        let own = leads.then(|| self.link_report().fitness())?;
        self.best_successor(|_, fitness| fitness > Some(own))
    }

    fn disk_latency(&self) -> Duration {
        let latencies = self.disks.iter().map(|disk| disk.latency());
        latencies.max().unwrap_or_default()
    }
}

impl Node {
    /// Returns the current latency of a synced write on this node's slowest disk.
    pub fn disk_latency(&self) -> Duration {
        self.inner.core.disk_latency()
    }

    /// Returns the members that did not respond to this node's latest probe.
    pub fn unreachable_members(&self) -> Vec<NodeId> {
        self.inner.core.link_report().unreachable
    }
}
