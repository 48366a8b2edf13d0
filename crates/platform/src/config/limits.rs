//! The optional `[consensus]` and `[limits]` sections, and their defaults.

use kms_domain::limits::ON_DEMAND_ROTATIONS_MAX;
use serde::Deserialize;
use std::time::Duration;

/// Raft timeouts and sizes. All nodes of a region should use the same values.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Consensus {
    /// Time between a leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// Shortest wait before an election, in milliseconds.
    pub election_ms_min: u64,
    /// Longest wait before an election, in milliseconds; also the leader's lease.
    pub election_ms_max: u64,
    /// The number of log entries between two snapshots.
    pub snapshot_every_entries: u64,
    /// The number of entries kept in the log although a snapshot covers them.
    pub keep_entries: u64,
    /// Time within which a follower must install a snapshot that it has received, in seconds.
    pub snapshot_timeout_s: u64,
    /// The time between two increments of the boot count, in milliseconds. A copy of a disk is detected as
    /// stale if it is older than this.
    pub boot_count_interval_ms: u64,
    /// How long a node must run before it agrees to raise the feature level, in seconds. The region raises
    /// the level when all nodes agree, and earlier versions then cannot read its data. With 0, only `kmsctl
    /// region raise-feature-level` raises it.
    pub raise_feature_level_after_s: u64,
}

impl Default for Consensus {
    fn default() -> Self {
        Self {
            heartbeat_ms: 100,
            election_ms_min: 300,
            election_ms_max: 600,
            snapshot_every_entries: 20_000,
            keep_entries: 5_000,
            snapshot_timeout_s: 600,
            boot_count_interval_ms: 60_000,
            raise_feature_level_after_s: 86_400,
        }
    }
}

/// Limits on connections, requests and caches.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// The maximum number of connections that a listener serves at a time. As many again may wait.
    pub connections_max: usize,
    /// The maximum number of TLS handshakes per listener that compete with other work for the processors.
    pub handshakes_max: usize,
    /// How long the node waits for a client during a TLS handshake, in milliseconds.
    pub handshake_ms_max: u64,
    /// The maximum number of concurrent HTTP/2 streams per connection.
    pub streams_per_connection_max: u32,
    /// The maximum size of a request to the client, HTTP or admin listener, in bytes.
    pub request_bytes_max: usize,
    /// The maximum size of a request's HTTP/2 headers, in bytes.
    pub header_bytes_max: u32,
    /// The timeout for the first request headers on a new connection to the HTTP listener, in milliseconds.
    pub http_header_ms_max: u64,
    /// The timeout for a request body on the client, HTTP or admin listener, in milliseconds.
    pub http_body_ms_max: u64,
    /// How long a connection to the HTTP listener may be idle after a response, in milliseconds.
    pub http_idle_ms_max: u64,
    /// How long shutdown waits for requests in flight, in milliseconds.
    pub drain_ms_max: u64,
    /// The maximum number of unwrapped key materials in the cache.
    pub material_cache_entries_max: u64,
    /// How long unwrapped key material stays in the cache, in seconds. At most 300.
    pub material_cache_s_max: u64,
    /// The maximum size of the unacknowledged shipments to one peer region, in bytes. From 1 MiB to 8 MiB,
    /// which is four requests of 2 MiB.
    pub replication_in_flight_bytes_max: usize,
    /// The maximum number of on-demand rotations per key. The default and upper limit is 25, as in AWS KMS.
    pub on_demand_rotations_max: u32,
    /// How often the certificate files are checked for changes, in seconds.
    pub certificate_reload_s: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 10_000,
            handshakes_max: 256,
            handshake_ms_max: 5_000,
            streams_per_connection_max: 128,
            request_bytes_max: 256 << 10,
            header_bytes_max: 16 << 10,
            http_header_ms_max: 10_000,
            http_body_ms_max: 10_000,
            http_idle_ms_max: 60_000,
            drain_ms_max: 5_000,
            material_cache_entries_max: 10_000,
            material_cache_s_max: 300,
            replication_in_flight_bytes_max: 4 << 20,
            on_demand_rotations_max: ON_DEMAND_ROTATIONS_MAX,
            certificate_reload_s: 5,
        }
    }
}

impl Limits {
    /// Returns `handshake_ms_max` as a duration.
    pub const fn handshake(&self) -> Duration {
        Duration::from_millis(self.handshake_ms_max)
    }

    /// Returns `http_header_ms_max` as a duration.
    pub const fn http_header(&self) -> Duration {
        Duration::from_millis(self.http_header_ms_max)
    }

    /// Returns `http_body_ms_max` as a duration.
    pub const fn http_body(&self) -> Duration {
        Duration::from_millis(self.http_body_ms_max)
    }

    /// Returns `http_idle_ms_max` as a duration.
    pub const fn http_idle(&self) -> Duration {
        Duration::from_millis(self.http_idle_ms_max)
    }

    /// Returns `drain_ms_max` as a duration.
    pub const fn drain(&self) -> Duration {
        Duration::from_millis(self.drain_ms_max)
    }

    /// Returns `material_cache_s_max` as a duration.
    pub const fn material_cache_age(&self) -> Duration {
        Duration::from_secs(self.material_cache_s_max)
    }

    /// Returns `certificate_reload_s` as a duration.
    pub const fn certificate_reload(&self) -> Duration {
        Duration::from_secs(self.certificate_reload_s)
    }
}
