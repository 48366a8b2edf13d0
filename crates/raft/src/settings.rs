//! Timeouts, batch sizes and snapshot settings of the Raft group. The defaults assume that all nodes are in
//! one region.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy, StepDownPolicy};

/// Maximum size of a message between nodes, in bytes. It fits a snapshot chunk with the largest row, or a
/// batch of entries, plus the envelope.
pub(crate) const MESSAGE_BYTES_MAX: usize = kms_encoding::ROW_BYTES_MAX + (2 << 20);

/// Snapshot bytes per message.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;

/// How often a node probes each other member, and how often an idle node makes a read.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The bandwidth of the slowest link over which every transfer finishes.
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;

/// Returns the time to add to a call's timeout for a message of `bytes`. It can be generous, because a connection
/// that makes no progress is closed much earlier.
pub const fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1_000 / BYTES_PER_SECOND_MIN)
}

/// Settings of one region's Raft group. All nodes of a region should use the same values.
#[derive(Debug, Clone)]
pub struct RaftSettings {
    /// Time between a leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// Minimum election timeout, in milliseconds.
    pub election_ms_min: u64,
    /// Maximum election timeout, in milliseconds, which is also the leader's lease. A follower waits for the
    /// lease plus a random election timeout, so detecting a dead leader takes up to twice this.
    pub election_ms_max: u64,
    /// Maximum entries per message to a follower.
    pub append_entries_max: u64,
    /// Maximum payload bytes per message to a follower. A single larger entry is sent on its own.
    pub append_bytes_max: usize,
    /// A snapshot is built after this many entries.
    pub snapshot_every_entries: u64,
    /// A postponed snapshot is built once this many entries follow the last one, and new entries are few.
    pub quiet_snapshot_entries: u64,
    /// Entries kept in the log after a snapshot covers them, so that a slightly lagging follower needs no
    /// snapshot.
    pub keep_entries: u64,
    /// Time limit for installing a snapshot that has been sent, in seconds.
    pub snapshot_timeout_s: u64,
    /// Maximum size of one encoded proposal, in bytes.
    pub proposal_bytes_max: usize,
    /// Maximum pending proposals on this node. Further ones are rejected immediately.
    pub proposals_waiting_max: usize,
    /// Maximum total size of the pending proposals on this node, in encoded bytes.
    pub proposals_waiting_bytes_max: usize,
    /// Maximum pending reads on this node. Further ones are rejected immediately.
    pub reads_waiting_max: usize,
    /// Interval at which a running node raises its boot count, in milliseconds. Peers can detect a disk copy
    /// that is older than this. The count is raised only after a peer has accepted the current one.
    pub boot_count_interval_ms: u64,
    /// Uptime after which this node agrees to raise the region's feature level automatically, in seconds.
    /// Zero disables automatic raising.
    pub raise_feature_level_after_s: u64,
    /// Lifetime of a stream on which a leader reads this node's vote, in milliseconds. The limit exists
    /// because an open stream keeps its connection alive, and certificates are only checked on a new
    /// connection.
    pub vote_stream_ms: u64,
}

impl Default for RaftSettings {
    fn default() -> Self {
        Self {
            heartbeat_ms: 100,
            election_ms_min: 300,
            election_ms_max: 600,
            append_entries_max: 512,
            append_bytes_max: 1 << 20,
            snapshot_every_entries: 20_000,
            quiet_snapshot_entries: 100_000,
            keep_entries: 5_000,
            snapshot_timeout_s: 600,
            proposal_bytes_max: kms_encoding::PROPOSAL_BYTES_MAX,
            proposals_waiting_max: 4_096,
            proposals_waiting_bytes_max: 64 << 20,
            reads_waiting_max: 65_536,
            boot_count_interval_ms: 60_000,
            raise_feature_level_after_s: 86_400,
            vote_stream_ms: 300_000,
        }
    }
}

impl RaftSettings {
    /// Converts the settings to openraft's configuration.
    ///
    /// # Errors
    /// A description of the conflict, if the values contradict each other.
    pub(crate) fn to_config(&self, region: &str) -> Result<Arc<Config>, String> {
        let defaults = Config::default();
        let config = Config {
            cluster_name: region.to_owned(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_ms_min,
            election_timeout_max: self.election_ms_max,
            install_snapshot_timeout: self.snapshot_timeout_s.saturating_mul(1_000),
            max_payload_entries: self.append_entries_max,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every_entries),
            snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES as u64,
            max_in_snapshot_log_to_keep: self.keep_entries,
            removed_leader_step_down: StepDownPolicy::After(self.heartbeat_ms),
            // A node that cannot win an election must not depose a working leader.
            enable_pre_vote: Some(true),
            // Reconnect quickly enough that a restarted follower is back within one election timeout.
            backoff: Some("50ms 100ms 200ms ..500ms".to_owned()),
            // A disk that lost entries counts as a different disk, with a new store id.
            allow_log_reversion: Some(false),
            // A restarted leader waits like any follower, instead of raising the term of a region that has moved on.
            enable_leader_restore: Some(false),
            ..defaults
        };
        config.validate().map(Arc::new).map_err(|error| error.to_string())
    }

    /// The leader's lease: how long it remains valid without a response from a quorum.
    pub(crate) fn lease(&self) -> Duration {
        Duration::from_millis(self.election_ms_max)
    }

    /// The time without a successful read after which a node turns callers away. It covers an election and
    /// its repetition after a split vote, and is three seconds by default.
    pub(crate) fn outage_limit(&self) -> Duration {
        (5 * self.lease()).max(Duration::from_secs(3))
    }

    /// The timeout of a probe, and the time for which a leader stays although another voter is fitter. A disk
    /// is slow if a write takes half as long. It is one second by default.
    pub(crate) fn fault_limit(&self) -> Duration {
        self.outage_limit() / 3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_allow_failover_within_two_seconds() {
        let settings = RaftSettings::default();
        let config = settings.to_config("us-east-1").unwrap();
        assert_eq!(config.enable_pre_vote, Some(true));
        assert_eq!(config.enable_leader_restore, Some(false));
        assert_eq!(config.allow_log_reversion, Some(false));
        // Lease, then the longest wait, then pre-vote, vote and first commit.
        assert!(2 * settings.election_ms_max + 500 <= 2_000);
    }

    #[test]
    fn inconsistent_timeouts_are_rejected() {
        let settings = RaftSettings {
            election_ms_min: 50,
            ..RaftSettings::default()
        };
        assert!(settings.to_config("us-east-1").is_err());
    }
}
