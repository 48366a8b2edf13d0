//! Tracks whether this node can serve a call. The evidence is what a call needs: a linearizable read, and
//! disks that complete writes. A leader's heartbeats prove neither. An idle node makes reads of its own.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::{Core, Node};
use crate::error::ReadError;
use crate::settings::PROBE_INTERVAL;

/// Whether this node's linearizable reads succeed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ReadHealth {
    /// The node has just started, and no read has succeeded yet.
    #[default]
    Starting,
    /// A read succeeded recently.
    Working,
    /// Reads have been failing for longer than an election takes, for the given reason.
    Failing(String),
}

/// The recent results of this node's reads.
pub(super) struct ReadMonitor {
    /// When the newest successful read received its index, or else when the node started. A read that then waited
    /// for the log proves nothing about a later time.
    confirmed_at: Mutex<Instant>,
    /// How long a successful read counts.
    limit: Duration,
    health: watch::Sender<ReadHealth>,
}

impl ReadMonitor {
    pub(super) fn new(limit: Duration) -> Self {
        Self {
            confirmed_at: Mutex::new(Instant::now()),
            limit,
            health: watch::Sender::default(),
        }
    }

    /// Records the success of a read that received its index at `confirmed_at`.
    pub(super) fn record_success(&self, confirmed_at: Instant) {
        let mut newest = self.confirmed_at();
        *newest = confirmed_at.max(*newest);
        drop(newest);
        if !self.is_working() && confirmed_at.elapsed() < self.limit {
            self.health.send_replace(ReadHealth::Working);
        }
    }

    fn is_working(&self) -> bool {
        *self.health.borrow() == ReadHealth::Working
    }

    fn confirmed_at(&self) -> MutexGuard<'_, Instant> {
        self.confirmed_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads whenever no other read has succeeded for [`PROBE_INTERVAL`], and reports a lasting failure.
pub(super) async fn probe_reads(core: Arc<Core>) {
    let monitor = &core.read_monitor;
    let limit = core.read_monitor.limit;
    let mut probing_since = None;
    loop {
        let (confirmed_at, now) = (*monitor.confirmed_at(), Instant::now());
        if monitor.is_working() && now < confirmed_at + PROBE_INTERVAL {
            probing_since = None;
            sleep_until(confirmed_at + PROBE_INTERVAL).await;
            continue;
        }

        // Even an overdue probe gets time to succeed, because the process may have been paused.
        // Consecutive probes share that time, or each of them would postpone the report.
        let began = *probing_since.get_or_insert(now);
        let deadline = (confirmed_at + limit).max(began + limit / 2);
        let mut result = core.read(deadline).await;
        if result.is_ok() && *monitor.confirmed_at() == confirmed_at {
            // The leader changed during the read.
            result = core.read(deadline).await;
        }

        match result {
            Ok(_) => continue,
            // A full queue throttles its callers. Turning them all away would overload the other nodes.
            Err(ReadError::Overloaded(_)) => probing_since = None,
            Err(_) if monitor.confirmed_at().elapsed() < limit => {}
            Err(_) => {
                let failing = ReadHealth::Failing(core.read_failure_cause());
                monitor.health.send_replace(failing);
                probing_since = None;
            }
        }

        // Some errors are immediate.
        sleep_until(deadline.min(now + PROBE_INTERVAL)).await;
    }
}

impl Core {
    fn hung_disk(&self) -> Option<String> {
        self.disks.iter().find_map(|disk| disk.problem())
    }

    fn read_failure_cause(&self) -> String {
        if let Some(exclusion) = self.exclusion() {
            return exclusion.to_string();
        }
        let leadership = *self.observed.leadership.borrow();
        match leadership.leader {
            None => "no leader is known".to_owned(),
            Some(_) if leadership.leads => {
                "no quorum: this node cannot reach a majority of the region's voters".to_owned()
            }
            Some(leader) if !self.links().is_connected_to(leader) => {
                format!("no contact with the leader, node {leader}, in one or both directions")
            }
            Some(leader) => {
                format!("the leader, node {leader}, has no quorum, or this node is behind its log")
            }
        }
    }
}

impl Node {
    /// Whether a linearizable read has recently succeeded on this node.
    pub fn has_quorum(&self) -> bool {
        self.inner.core.read_monitor.is_working()
    }

    /// Subscribes to the health of this node's reads.
    pub fn watch_read_health(&self) -> watch::Receiver<ReadHealth> {
        self.inner.core.read_monitor.health.subscribe()
    }

    /// Returns the reason if this node has been unable to serve for longer than an election takes, or if
    /// its region is below the floor. Callers should then use another node instead of waiting. Performs no I/O.
    pub fn outage(&self) -> Option<String> {
        let core = &self.inner.core;
        core.hung_disk().or_else(|| core.why_below_floor()).or_else(|| {
            match &*core.read_monitor.health.borrow() {
                ReadHealth::Failing(reason) => Some(reason.clone()),
                ReadHealth::Starting | ReadHealth::Working => None,
            }
        })
    }

    /// Returns the reason if this node commits no change, or only revocations. Performs no I/O.
    pub fn write_problem(&self) -> Option<String> {
        let core = &self.inner.core;
        core.hung_disk()
            .or_else(|| core.full_disk().map(|_| "its data disk is full".to_owned()))
            .or_else(|| {
                self.log_stalls()
                    .commits
                    .map(|_| "its log makes no progress".to_owned())
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_read_does_not_postpone_an_outage() {
        let monitor = ReadMonitor::new(Duration::MAX);
        let earlier = Instant::now();
        let later = earlier + Duration::from_secs(1);
        for (confirmed_at, newest) in [(earlier, earlier), (later, later), (earlier, later)] {
            monitor.record_success(confirmed_at);
            assert_eq!(*monitor.confirmed_at(), newest);
        }
    }

    #[test]
    fn read_that_waited_longer_than_the_limit_does_not_end_an_outage() {
        for (limit, ends_outage) in [(Duration::ZERO, false), (Duration::MAX, true)] {
            let monitor = ReadMonitor::new(limit);
            monitor.health.send_replace(ReadHealth::Failing(String::new()));
            monitor.record_success(Instant::now());
            assert_eq!(monitor.is_working(), ends_outage);
        }
    }
}
