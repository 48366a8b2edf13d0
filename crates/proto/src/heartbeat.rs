//! The time limits of heartbeats between regions, on which nodes and `kmsctl status` must agree.

/// A region that has not worked for this long is down. A shorter gap can be an election, or the fault of one node.
pub const DOWN_AFTER_MS: u64 = 5_000;

/// A successful heartbeat proves nothing after this long. That is generous, because a follower sends one only every five
/// seconds.
pub const VALID_MS: u64 = 15_000;
