//! Size limits and timeouts of replication.

use std::time::Duration;

/// Maximum size of a request that a receiver accepts, in bytes.
pub const REQUEST_BYTES_MAX: usize = 4 << 20;

/// Maximum size of a response that a sender accepts, in bytes. It fits 256 receipts with 64 material ids
/// each.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Maximum size of the response to a forwarded request, in bytes. It fits a full batch of the largest data keys.
pub(crate) const FORWARDED_RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Maximum cryptographic operations that a node runs for its stand-in partners at a time.
pub(crate) const FORWARDED_PLAINTEXTS_MAX: usize = 512;

/// Maximum size of an HPKE key response, in bytes. A valid one has 1,308.
pub(crate) const HPKE_KEY_RESPONSE_BYTES_MAX: usize = 4 << 10;

/// Maximum size of a heartbeat response, in bytes. It can include audit trail heads, pending disables, and the
/// resolutions that replaced or dismissed the caller's incarnation.
pub(crate) const HEARTBEAT_RESPONSE_BYTES_MAX: usize = 64 << 10;

/// Maximum shipments per request that a receiver accepts.
pub const REQUEST_SHIPMENTS_MAX: usize = 256;

/// Limits of one node's driver and receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Maximum records per request.
    pub batch_keys_max: usize,
    /// Maximum concurrent requests to one peer region.
    pub batches_in_flight_max: usize,
    /// Target for the bytes in flight to one peer region, at most 8 MiB. Each request is filled up to an
    /// equal share, which its last shipment may exceed by up to 1 MiB.
    pub in_flight_bytes_max: usize,
    /// Timeout for one request, including the peer's commit.
    pub call_timeout: Duration,
    /// Timeout for a read or a proposal in this region.
    pub region_timeout: Duration,
    /// How often a peer's outbox is polled in the absence of a wake-up. Other background tasks poll at this
    /// rate too.
    pub poll_interval: Duration,
    /// The initial and the maximum delay after a failure.
    pub back_off: (Duration, Duration),
    /// How often to check a peer for a new HPKE key. This can be long, because regions renew their key
    /// halfway through its validity.
    pub hpke_key_interval: Duration,
    /// The heartbeat interval on the leader, and on other nodes.
    pub heartbeat_interval: (Duration, Duration),
    /// Timeout for a heartbeat, and for other short calls such as council requests.
    pub heartbeat_timeout: Duration,
    /// Maximum concurrent requests in a receiver. Further ones are rejected immediately.
    pub requests_at_once_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            batch_keys_max: 64,
            batches_in_flight_max: 4,
            in_flight_bytes_max: 4 << 20,
            call_timeout: Duration::from_secs(5),
            region_timeout: Duration::from_secs(4),
            poll_interval: Duration::from_millis(500),
            back_off: (Duration::from_millis(100), Duration::from_secs(5)),
            hpke_key_interval: Duration::from_secs(600),
            heartbeat_interval: (Duration::from_secs(1), Duration::from_secs(5)),
            heartbeat_timeout: Duration::from_secs(2),
            requests_at_once_max: 32,
        }
    }
}

impl Limits {
    /// The size at which a request is full, in bytes. One more shipment still fits in [`REQUEST_BYTES_MAX`].
    pub(crate) fn batch_bytes(&self) -> usize {
        let share = self.in_flight_bytes_max / self.batches_in_flight_max.max(1);
        share.clamp(1, REQUEST_BYTES_MAX / 2)
    }
}
