//! Measures the replication lag with the monotonic clock. The outbox's own timestamps are in log time, which can
//! stand still.

use std::collections::BTreeSet;

use kms_domain::State;
use kms_domain::model::multi_region::RecordId;
use kms_domain::multi_region::{due, is_still_due};
use kms_domain::vocabulary::{RegionName, Timestamp};
use tokio::time::Instant;

const SAMPLE_RECORDS_MAX: usize = 4_096;

/// Follows a sample of the pending records until the peer has acknowledged all of them, and then takes another.
#[derive(Default)]
pub(super) struct LagSample {
    records: BTreeSet<RecordId>,
    taken_at: Option<Instant>,
}

impl LagSample {
    /// Returns an instant since which some record has been pending.
    pub(super) fn update(&mut self, state: &State, peer: &RegionName) -> Option<Instant> {
        self.records.retain(|record| is_still_due(state, peer, record));
        if self.records.is_empty() {
            let pending = due(state, peer, Timestamp(u64::MAX));
            self.records = pending.take(SAMPLE_RECORDS_MAX).collect();
            self.taken_at = (!self.records.is_empty()).then(Instant::now);
        }
        self.taken_at
    }

    /// Removes a record from the sample, although a newer version may be pending by the next update.
    pub(super) fn record_acknowledgement(&mut self, record: &RecordId) {
        self.records.remove(record);
    }
}
