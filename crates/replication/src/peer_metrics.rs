//! Replication metrics, labelled by peer region. Operators depend on the metric names.

use std::time::Duration;

use kms_domain::vocabulary::RegionName;

/// Records metrics for one peer region.
pub(crate) struct PeerMetrics<'a> {
    peer: &'a RegionName,
}

impl<'a> PeerMetrics<'a> {
    pub(crate) fn of(peer: &'a RegionName) -> Self {
        Self { peer }
    }

    fn peer(&self) -> String {
        self.peer.to_string()
    }

    /// Sets the number of records that the peer has not acknowledged.
    pub(crate) fn outbox_rows(&self, rows: u64) {
        metrics::gauge!("kms_replication_outbox_rows", "peer" => self.peer()).set(rows as f64);
    }

    /// Sets the time since the peer's last heartbeat response, and its clock offset if known.
    pub(crate) fn heartbeat(&self, silent_for: Duration, clock_offset_ms: Option<i64>) {
        metrics::gauge!("kms_peer_region_silent_seconds", "peer" => self.peer())
            .set(silent_for.as_secs_f64());
        if let Some(offset_ms) = clock_offset_ms {
            let offset = metrics::gauge!("kms_peer_region_clock_offset_seconds", "peer" => self.peer());
            offset.set(offset_ms as f64 / 1_000.0);
        }
    }

    /// Counts the bytes of a request to the peer.
    pub(crate) fn sent(&self, bytes: usize) {
        metrics::counter!("kms_replication_bytes_total", "peer" => self.peer()).increment(bytes as u64);
    }

    /// Counts a receipt from the peer.
    pub(crate) fn acknowledged(&self, outcome: &'static str) {
        metrics::counter!("kms_replication_shipments_total", "peer" => self.peer(), "outcome" => outcome)
            .increment(1);
    }

    /// Counts a failed request.
    pub(crate) fn failed(&self) {
        metrics::counter!("kms_replication_failures_total", "peer" => self.peer()).increment(1);
    }

    /// Counts a shipment from the peer.
    pub(crate) fn received(&self, outcome: &'static str) {
        metrics::counter!("kms_replication_received_total", "peer" => self.peer(), "outcome" => outcome)
            .increment(1);
    }
}
