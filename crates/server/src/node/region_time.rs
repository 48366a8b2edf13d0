//! Compares this node's clock with the clocks of the other nodes in the region.

use kms_domain::vocabulary::{NodeId, Timestamp};
use kms_platform::clock::{CLOCK_OFFSET_MS_MAX, Clock, JUMP_MS_MIN};
use kms_raft::{ClockReading, Node};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How often clocks are compared.
const INTERVAL: Duration = Duration::from_secs(2);

/// The time limit for collecting the readings. Readings taken further apart are not comparable.
const READINGS_TIMEOUT: Duration = Duration::from_millis(500);

/// A clock is preferred only if it has been steady for this much longer than the other. The margin exceeds the
/// time between two readings, so two nodes never prefer each other.
const STEADIER_BY_MS_MIN: u64 = 1_000;

/// Starts updating `clock` with the region's time. The result holds the reason why the clock keeps this node
/// from being ready, if there is one.
pub(super) fn follow(raft: Node, clock: Clock) -> watch::Receiver<Option<String>> {
    let unchecked = "this node has just started, and has not compared its clock with the others yet";
    let (problem, receiver) = watch::channel(Some(unchecked.to_owned()));

    tokio::spawn(async move {
        let mut reads = raft.watch_read_health();
        let mut was_off = false;
        loop {
            let had_quorum = raft.has_quorum();
            let found = compare(&raft, &clock).await;
            if had_quorum {
                problem.send_replace(found);
            }
            was_off = log_offset_change(clock.offset_ms(), was_off);

            let _ = tokio::time::timeout(INTERVAL, reads.changed()).await;
        }
    });
    receiver
}

/// Compares the clocks once. Returns a problem if this node's clock is far from that of a preferred node.
async fn compare(raft: &Node, clock: &Clock) -> Option<String> {
    let requested_at = Instant::now();
    // If no majority responds or the clocks disagree, the previous region time stays in effect.
    let readings = raft.clocks((requested_at + READINGS_TIMEOUT).into()).await.ok()?;
    if requested_at.elapsed() > READINGS_TIMEOUT {
        return None;
    }

    let agreed = agreed_time(readings);
    clock.set_disputed(agreed.is_none());
    let (time, preferred) = agreed?;
    clock.set_region_time(time, requested_at, raft.view().state.log_time());

    let other = preferred.filter(|node_id| *node_id != raft.node_id())?;
    (clock.offset_ms()?.unsigned_abs() > JUMP_MS_MIN).then(|| {
        format!("this node's clock differs from that of node {other}, which has been running for longer")
    })
}

/// Returns the lower median of the readings. If the two middle readings of an even number disagree, returns the
/// time of the node that has been steady for longer, together with that node.
fn agreed_time(mut readings: Vec<(NodeId, ClockReading)>) -> Option<(Timestamp, Option<NodeId>)> {
    readings.sort_unstable_by_key(|(_, reading)| reading.local);
    let (upper_id, upper) = *readings.get(readings.len() / 2)?;
    let (lower_id, lower) = *readings.get(readings.len().checked_sub(1)? / 2)?;
    if upper.local.since_ms(lower.local) < CLOCK_OFFSET_MS_MAX {
        return Some((lower.local, None));
    }
    match (lower.steady_ms, upper.steady_ms) {
        (lower_ms, upper_ms) if lower_ms.abs_diff(upper_ms) < STEADIER_BY_MS_MIN => None,
        (lower_ms, upper_ms) if lower_ms > upper_ms => Some((lower.corrected, Some(lower_id))),
        _ => Some((upper.corrected, Some(upper_id))),
    }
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

    fn reading(local: u64, corrected: u64, steady_ms: u64) -> ClockReading {
        ClockReading {
            local: Timestamp(local),
            corrected: Timestamp(corrected),
            steady_ms,
        }
    }

    fn agreed(times: &[u64]) -> Option<u64> {
        let readings = (1..).zip(times.iter().map(|time| reading(*time, *time, 0)));
        agreed_time(readings.collect()).map(|(time, _)| time.0)
    }

    #[test]
    fn of_two_different_clocks_the_steadier_one_is_preferred() {
        // The running node's own clock is skewed too, but it knows the region's time.
        let running = (1, reading(60_000, 50_000, 9_000));
        for time in [0, 7_250_000] {
            let beside = |steady_ms| agreed_time(vec![running, (2, reading(time, time, steady_ms))]);
            assert_eq!(beside(0), Some((Timestamp(50_000), Some(1))));
            assert_eq!(beside(8_500), None);
        }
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
