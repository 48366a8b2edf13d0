//! Lets regions record each other's audit trail heads, so that truncating or rewriting a trail can be
//! detected.

use kms_domain::vocabulary::RegionName;

/// Exchanges signed audit trail heads in heartbeat responses. The server defines their encoding.
pub trait Witness: Send + Sync {
    /// Returns this region's encoded trail heads, at most 8 KiB.
    fn trail_heads(&self) -> Vec<u8>;

    /// Records the trail heads that `region` sent.
    fn record_trail_heads(&self, region: &RegionName, heads: &[u8]);
}
