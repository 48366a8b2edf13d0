//! Compares this node's clock with the clocks of the other nodes in the region.

use kms_domain::vocabulary::{NodeId, Timestamp};
use kms_platform::clock::{CLOCK_OFFSET_MS_MAX, Clock};
use kms_raft::Node;
use std::time::{Duration, Instant};
use tokio::time::{MissedTickBehavior, interval};

/// How often clocks are compared.
const INTERVAL: Duration = Duration::from_secs(2);

/// The time limit for collecting the readings. Readings taken further apart are not comparable.
const READINGS_TIMEOUT: Duration = Duration::from_millis(500);

/// Periodically updates `clock` with the region's time, until the node stops.
pub(super) async fn follow(raft: Node, clock: Clock) {
    let mut tick = interval(INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut was_off = false;
    loop {
        tick.tick().await;
        let requested_at = Instant::now();
        let deadline = tokio::time::Instant::now() + READINGS_TIMEOUT;
        // If no majority responds or the clocks disagree, the previous result stays in effect.
        let readings = raft.clocks(deadline).await.unwrap_or_default();
        if let Some(region) = agreed_time(&readings)
            && requested_at.elapsed() <= READINGS_TIMEOUT
        {
            clock.set_region_time(region, requested_at);
        }
        was_off = log_offset_change(clock.offset_ms(), was_off);
    }
}

/// Returns the lower median of the readings. Returns `None` if there are none, or if the two middle readings
/// of an even number differ by `CLOCK_OFFSET_MS_MAX` or more.
fn agreed_time(readings: &[(NodeId, Timestamp)]) -> Option<Timestamp> {
    let mut times: Vec<Timestamp> = readings.iter().map(|(_, time)| *time).collect();
    times.sort_unstable();
    let upper = *times.get(times.len() / 2)?;
    let lower = *times.get(times.len().checked_sub(1)? / 2)?;
    (upper.since_ms(lower) < CLOCK_OFFSET_MS_MAX).then_some(lower)
}

/// Logs once when the clock becomes skewed and once when it recovers. Returns whether it is skewed now.
fn log_offset_change(offset_ms: Option<i64>, was_off: bool) -> bool {
    let Some(offset_ms) = offset_ms else {
        return was_off;
    };
    let is_off = offset_ms.unsigned_abs() >= CLOCK_OFFSET_MS_MAX;
    match (was_off, is_off) {
        (false, true) => tracing::warn!(
            offset_ms,
            "this node's clock differs from the region's; using the region's time until it is fixed"
        ),
        (true, false) => tracing::info!(offset_ms, "this node's clock agrees with the region's again"),
        _ => {}
    }
    is_off
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreed(times: &[u64]) -> Option<u64> {
        let readings: Vec<_> = (1..).zip(times.iter().map(|t| Timestamp(*t))).collect();
        agreed_time(&readings).map(|time| time.0)
    }

    #[test]
    fn agreed_time_is_the_median_unless_middle_clocks_differ() {
        assert_eq!(agreed(&[]), None);
        assert_eq!(agreed(&[7_000]), Some(7_000));
        assert_eq!(agreed(&[7_000, 3_607_000, 7_010]), Some(7_010));
        assert_eq!(agreed(&[7_000, 0, 7_010]), Some(7_000));
        assert_eq!(agreed(&[7_000, 7_010]), Some(7_000));
        assert_eq!(agreed(&[7_000, 3_607_000]), None);
        assert_eq!(agreed(&[0, 7_000, 7_010, 3_607_000]), Some(7_000));
    }
}
