//! When a load balancer counts as running. Nodes, `kmsctl status` and `kmsctl setup apply` must agree on that.

use std::time::Duration;

/// The time without a check after which a balancer counts as stopped.
const SILENT_AFTER: Duration = Duration::from_secs(30);

/// Whether a check of this age still shows that a balancer is running.
pub fn is_check_recent(age: Duration) -> bool {
    age < SILENT_AFTER
}

#[cfg(test)]
mod tests {
    use super::{Duration, is_check_recent};

    #[test]
    fn check_stops_counting_at_30_seconds() {
        assert!(is_check_recent(Duration::from_millis(29_999)));
        assert!(!is_check_recent(Duration::from_millis(30_000)));
    }
}
