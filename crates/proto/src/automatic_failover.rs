//! Definitions for automatic failover on which nodes, `kmsctl setup` and `kmsctl status` must agree.

use std::ops::RangeInclusive;

/// The operator that automatic steps name in resolutions and in the audit trail.
pub const REQUESTER: &str = "automatic";

/// Returns the problem with a value of `failover.automatic_after_s`, if it has one.
pub fn delay_problem(after_s: u32, is_development: bool) -> Option<String> {
    // A region counts as silent only after five seconds. Production must also outlast elections and restarts.
    let allowed: RangeInclusive<u32> = if is_development { 5..=86_400 } else { 30..=86_400 };
    (!allowed.contains(&after_s))
        .then(|| format!("must be from {} to {} seconds", allowed.start(), allowed.end()))
}
