//! Tracks whether this node can serve a call. The evidence is what a call needs: a linearizable read, and
//! disks that complete writes. A leader's heartbeats prove neither. An idle node makes reads of its own.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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
    /// When a read last succeeded, or else when the node started.
    succeeded_at: Mutex<Instant>,
    health: watch::Sender<ReadHealth>,
}

impl ReadMonitor {
    pub(super) fn new() -> Self {
        Self {
            succeeded_at: Mutex::new(Instant::now()),
            health: watch::Sender::default(),
        }
    }

    pub(super) fn record_success(&self) {
        *self.succeeded_at() = Instant::now();
        if !self.is_working() {
            self.health.send_replace(ReadHealth::Working);
        }
    }

    fn is_working(&self) -> bool {
        *self.health.borrow() == ReadHealth::Working
    }

    fn succeeded_at(&self) -> MutexGuard<'_, Instant> {
        self.succeeded_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads whenever no other read has succeeded for [`PROBE_INTERVAL`], and reports a lasting failure.
pub(super) async fn probe_reads(core: Arc<Core>) {
    let (monitor, limit) = (&core.read_monitor, core.settings.outage_limit());
    loop {
        let (succeeded_at, now) = (*monitor.succeeded_at(), Instant::now());
        if monitor.is_working() && now < succeeded_at + PROBE_INTERVAL {
            sleep_until(succeeded_at + PROBE_INTERVAL).await;
            continue;
        }
        // Even an overdue probe gets time to succeed, because the process may have been paused.
        let deadline = (succeeded_at + limit).max(now + limit / 2);
        let mut result = core.read(deadline).await;
        if result.is_ok() && *monitor.succeeded_at() == succeeded_at {
            // The leader changed during the read.
            result = core.read(deadline).await;
        }
        match result {
            Ok(_) => continue,
            // A full queue throttles its callers. Turning them all away would overload the other nodes.
            Err(ReadError::Overloaded(_)) => {}
            Err(_) if monitor.succeeded_at().elapsed() < limit => {}
            Err(_) => {
                let failing = ReadHealth::Failing(core.read_failure_cause());
                monitor.health.send_replace(failing);
            }
        }
        // Some errors are immediate.
        sleep_until(deadline.min(now + PROBE_INTERVAL)).await;
    }
}

impl Core {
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

    /// Returns the reason if this node has been unable to serve for longer than an election takes. Callers
    /// should then use another node instead of waiting. Performs no I/O.
    pub fn outage(&self) -> Option<String> {
        let core = &self.inner.core;
        let hung_disk = core.disks.iter().find_map(|disk| disk.problem());
        hung_disk.or_else(|| match &*core.read_monitor.health.borrow() {
            ReadHealth::Failing(reason) => Some(reason.clone()),
            ReadHealth::Starting | ReadHealth::Working => None,
        })
    }
}
