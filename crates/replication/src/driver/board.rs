//! The driver's latest replication status for each peer region, for operators.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kms_domain::model::multi_region::RecordId;
use kms_domain::vocabulary::{RegionName, Timestamp};

/// Maximum per-record failures reported for one peer.
pub(super) const RECORD_FAILURES_MAX: usize = 1_000;

/// A replication failure, as shown to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// When it happened, by this node's clock.
    pub at: Timestamp,
    /// What failed. Never contains a secret.
    pub reason: String,
}

/// The status of replication to one peer region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer region.
    pub region: RegionName,
    /// The endpoint in use.
    pub endpoint: Option<String>,
    /// The number of records whose current version the peer has not acknowledged.
    pub outbox_rows: u64,
    /// The log time at which the oldest of those records entered the outbox.
    pub oldest_dirty: Option<Timestamp>,
    /// An instant since which some record has been waiting for the peer.
    pub pending_since: Option<tokio::time::Instant>,
    /// The number of records in flight.
    pub in_flight_keys: u64,
    /// When the last call succeeded, by this node's clock.
    pub last_success: Option<Timestamp>,
    /// The last failed call. A successful call clears it.
    pub last_failure: Option<Failure>,
}

/// Everything that one peer's task publishes.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) status: PeerStatus,
    pub(crate) record_failures: Arc<BTreeMap<RecordId, Failure>>,
    pub(crate) wants_pulse: bool,
}

impl Entry {
    pub(crate) fn new(region: RegionName) -> Self {
        Self {
            status: PeerStatus {
                region,
                endpoint: None,
                outbox_rows: 0,
                oldest_dirty: None,
                pending_since: None,
                in_flight_keys: 0,
                last_success: None,
                last_failure: None,
            },
            record_failures: Arc::default(),
            wants_pulse: false,
        }
    }
}

/// The status of every peer that this node is shipping to.
#[derive(Debug, Default)]
pub(crate) struct StatusBoard {
    entries: Mutex<BTreeMap<RegionName, Entry>>,
}

impl StatusBoard {
    /// Ignores poisoning: no critical section can leave the map partly updated.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<RegionName, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, entry: Entry) {
        self.lock().insert(entry.status.region.clone(), entry);
    }

    pub(crate) fn remove(&self, region: &RegionName) {
        self.lock().remove(region);
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    pub(crate) fn peers(&self) -> Vec<PeerStatus> {
        self.lock().values().map(|entry| entry.status.clone()).collect()
    }

    pub(crate) fn peer(&self, region: &RegionName) -> Option<PeerStatus> {
        self.lock().get(region).map(|entry| entry.status.clone())
    }

    pub(crate) fn failure_of(&self, region: &RegionName, record: &RecordId) -> Option<Failure> {
        self.lock().get(region)?.record_failures.get(record).cloned()
    }

    pub(crate) fn wants_pulse(&self) -> bool {
        self.lock().values().any(|entry| entry.wants_pulse)
    }
}
