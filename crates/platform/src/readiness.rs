//! Whether the node is serving, and for which other regions, for the listeners that report it.

use kms_domain::vocabulary::RegionName;
use kms_proto::admin::v1::Balancer;
use kms_proto::balancer::is_check_recent;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How long a node reports a request for another region, or an outdated health check.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// The most balancers that a node remembers, and the longest description of one. Anyone can send a check.
const BALANCERS_MAX: usize = 64;
const BALANCER_BYTES_MAX: usize = 400;

/// The revision and the last check of each balancer, by its region and its machine.
type Balancers = BTreeMap<(String, String), (String, Instant)>;

/// Whether the node is serving requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadinessStatus {
    /// The node is serving.
    Serving,
    /// The node is not serving, for the given reason.
    NotServing(String),
}

/// A shared handle for reading and watching the node's readiness.
#[derive(Clone)]
pub struct Readiness {
    status: Arc<watch::Sender<ReadinessStatus>>,
    closing: Arc<AtomicBool>,
    outdated: Arc<AtomicBool>,
    outage: Arc<Mutex<Option<String>>>,
    /// The time of the last request for each region in `stand_in.regions`.
    stood_in_at: Arc<Mutex<BTreeMap<RegionName, Instant>>>,
    /// When a balancer was last known to use each partner's nodes.
    partners_reached_at: Arc<Mutex<BTreeMap<RegionName, Instant>>>,
    outdated_check_at: Arc<Mutex<Option<Instant>>>,
    checked_at: Arc<Mutex<Option<Instant>>>,
    had_balancer: Arc<AtomicBool>,
    balancers: Arc<Mutex<Balancers>>,
}

impl Default for Readiness {
    fn default() -> Self {
        let (status, _) = watch::channel(not_serving("the node is starting"));
        Self {
            status: Arc::new(status),
            closing: Arc::default(),
            outdated: Arc::default(),
            outage: Arc::default(),
            stood_in_at: Arc::default(),
            partners_reached_at: Arc::default(),
            outdated_check_at: Arc::default(),
            checked_at: Arc::default(),
            had_balancer: Arc::default(),
            balancers: Arc::default(),
        }
    }
}

impl Readiness {
    /// Returns the current status.
    pub fn status(&self) -> ReadinessStatus {
        self.status.borrow().clone()
    }

    /// Whether callers should use keys here. An outdated region is serving, because operators and peers must reach it.
    pub fn serves_keys(&self) -> bool {
        *self.status.borrow() == ReadinessStatus::Serving && !self.outdated.load(Ordering::SeqCst)
    }

    /// Records whether the region is fenced, or a stand-in partner's break-glass resolution has superseded it.
    pub fn set_outdated(&self, is_outdated: bool) {
        self.outdated.store(is_outdated, Ordering::SeqCst);
    }

    /// Records the fault for which the node is not serving. A node that is only starting or stopping has none.
    pub fn set_outage(&self, outage: Option<String>) {
        *self.outage.lock().unwrap_or_else(PoisonError::into_inner) = outage;
    }

    /// Returns that fault.
    pub fn outage(&self) -> Option<String> {
        self.outage.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records that the node serves a request that is signed for `region`.
    pub fn record_standing_in(&self, region: &RegionName) {
        metrics::counter!("kms_stand_in_requests_total", "addressed_region" => region.to_string())
            .increment(1);
        let mut times = self.stood_in_at.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = times.insert(region.clone(), Instant::now());
        drop(times);
        if previous.is_none_or(|at| at.elapsed() >= REPORTED_FOR) {
            tracing::warn!(addressed_region = %region, "standing in for another region");
        }
    }

    /// Returns the names of the regions for which the node has stood in during the last minute.
    pub fn standing_in_for(&self) -> Vec<String> {
        let times = self.stood_in_at.lock().unwrap_or_else(PoisonError::into_inner);
        times
            .iter()
            .filter(|(_, at)| at.elapsed() < REPORTED_FOR)
            .map(|(region, _)| region.to_string())
            .collect()
    }

    /// Records a check of whether the node serves keys. Only one with a balancer's headers makes the node expect
    /// more, because a person may also try the probe once.
    ///
    /// A generated balancer sends the `description` `REGION REVISION HOST`.
    pub fn record_balancer_check(&self, has_headers: bool, description: &str) {
        *self.checked_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        self.had_balancer.fetch_or(has_headers, Ordering::SeqCst);

        let description = description.get(..BALANCER_BYTES_MAX).unwrap_or(description);
        let mut words = description.split_whitespace().map(str::to_owned);
        let [region, revision, host] = std::array::from_fn(|_| words.next().unwrap_or_default());

        let mut balancers = self.balancers.lock().unwrap_or_else(PoisonError::into_inner);
        balancers.retain(|_, (_, at)| is_check_recent(at.elapsed()));
        balancers.remove(&(region.clone(), host.clone()));
        if balancers.len() < BALANCERS_MAX {
            balancers.insert((region, host), (revision, Instant::now()));
        }
    }

    /// Returns the balancers that are checking the node.
    pub fn balancers(&self) -> Vec<Balancer> {
        let balancers = self.balancers.lock().unwrap_or_else(PoisonError::into_inner);
        let running = balancers
            .iter()
            .filter(|(_, (_, at))| is_check_recent(at.elapsed()));
        running
            .map(|((region, host), (revision, _))| Balancer {
                region: region.clone(),
                revision: revision.clone(),
                host: host.clone(),
            })
            .collect()
    }

    /// Records that a balancer may be sending calls to a partner, and would stop that after a failover.
    pub fn record_partner_reached(&self, partner: &RegionName) {
        self.partners_reached_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(partner.clone(), Instant::now());
    }

    /// Returns the time since that was last recorded.
    pub fn partner_reached_age(&self, partner: &RegionName) -> Option<Duration> {
        let times = self
            .partners_reached_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        times.get(partner).map(Instant::elapsed)
    }

    /// Returns the time since the last check of whether the node serves keys.
    pub fn balancer_check_age(&self) -> Option<Duration> {
        let last = self.checked_at.lock().unwrap_or_else(PoisonError::into_inner);
        last.map(|at| at.elapsed())
    }

    /// Whether all balancers have stopped checking a node that serves keys. A Kubernetes Service passes no checks
    /// to other nodes.
    pub fn has_silent_balancer(&self) -> bool {
        let is_overdue = self.balancer_check_age().is_some_and(|age| !is_check_recent(age));
        is_overdue && self.had_balancer.load(Ordering::SeqCst) && self.serves_keys()
    }

    /// Records a load balancer's health check that lacks the headers for stand-in regions.
    pub fn record_outdated_check(&self) {
        *self
            .outdated_check_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether such a check has arrived during the last minute.
    pub fn has_outdated_balancer(&self) -> bool {
        let last = self
            .outdated_check_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        last.is_some_and(|at| at.elapsed() < REPORTED_FOR)
    }

    /// Subscribes to changes of the status.
    pub fn watch(&self) -> watch::Receiver<ReadinessStatus> {
        self.status.subscribe()
    }

    /// Marks the node as not serving and ignores all later updates, so that a leadership change during
    /// shutdown cannot attract clients again.
    pub fn close(&self) {
        let last = not_serving("the node is shutting down");
        self.closing.store(true, Ordering::SeqCst);
        self.status.send_if_modified(|current| replace(current, last));
    }

    /// Sets the status, unless the node is shutting down.
    pub fn set(&self, status: ReadinessStatus) {
        // The flag is read under the channel's lock, so no update can overwrite the status that `close` sets.
        self.status
            .send_if_modified(|current| !self.closing.load(Ordering::SeqCst) && replace(current, status));
    }
}

fn replace(current: &mut ReadinessStatus, status: ReadinessStatus) -> bool {
    let changed = *current != status;
    if changed {
        match &status {
            ReadinessStatus::Serving => tracing::info!("serving"),
            ReadinessStatus::NotServing(reason) => tracing::info!(%reason, "not serving"),
        }
        *current = status;
    }
    changed
}

/// Returns the status of a node that is not serving for `reason`.
pub fn not_serving(reason: &str) -> ReadinessStatus {
    ReadinessStatus::NotServing(reason.to_owned())
}
