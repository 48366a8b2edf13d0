//! Advances log time. A pulse carries the clock readings of a majority, so that one wrong clock cannot
//! trigger a deletion early. If all clocks jump, log time is held until the new time has lasted.

use super::{Leader, propose};
use kms_domain::model::command::Pulse;
use kms_domain::vocabulary::{NodeId, Timestamp};
use kms_domain::{Command, Guard};
use kms_platform::clock::LOG_TIME_STEP_MS_MAX;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for reading the other nodes' clocks.
const CLOCKS_TIMEOUT: Duration = Duration::from_millis(800);

/// Reads the clocks of a majority, and proposes a pulse if the state has work due at their median or the
/// replication driver needs one.
pub(super) async fn propose_if_needed(leader: &Leader) {
    let readings: Vec<_> = match leader.raft.clocks(Instant::now() + CLOCKS_TIMEOUT).await {
        Ok(readings) => readings
            .into_iter()
            .map(|(node, reading)| (node, reading.local))
            .collect(),
        Err(error) => {
            tracing::debug!(%error, "cannot read the clocks of a majority of nodes");
            return;
        }
    };
    let Some(median) = lower_median(&readings) else {
        return;
    };

    let (log_time, is_due, has_deadline) = {
        let state = &leader.raft.view().state;
        let has_deadline = state.due(median).next().is_some();
        (state.log_time(), state.wants_pulse(median), has_deadline)
    };

    // A successor may have cancelled a deletion that fell due while this site was down.
    if has_deadline && !leader.replication.has_caught_up() {
        return;
    }

    // Log time takes a large step only once the new time has lasted.
    let is_held = leader.clock.remaining_hold(log_time, median).is_some();
    // A pulse also starts waiting periods, which would end early if they started at an outdated time.
    let is_outdated = leader
        .clock
        .region()
        .is_some_and(|now| now.since_ms(median) > LOG_TIME_STEP_MS_MAX);
    let is_first_pulse = log_time == Timestamp::default();
    if (is_held || is_outdated) && !is_first_pulse {
        return;
    }

    if is_due || leader.replication.wants_pulse() {
        propose(leader, Guard::default(), Command::Pulse(Pulse { readings })).await;
    }
}

/// Returns the median reading, or the lower of the two middle ones.
fn lower_median(readings: &[(NodeId, Timestamp)]) -> Option<Timestamp> {
    let mut times: Vec<Timestamp> = readings.iter().map(|(_, time)| *time).collect();
    times.sort_unstable();
    times.get(times.len().checked_sub(1)? / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readings(times: &[u64]) -> Vec<(NodeId, Timestamp)> {
        (1..).zip(times.iter().map(|t| Timestamp(*t))).collect()
    }

    #[test]
    fn one_clock_far_ahead_does_not_move_the_median() {
        assert_eq!(lower_median(&readings(&[])), None);
        assert_eq!(lower_median(&readings(&[5])), Some(Timestamp(5)));
        assert_eq!(lower_median(&readings(&[u64::MAX, 5])), Some(Timestamp(5)));
        assert_eq!(lower_median(&readings(&[5, u64::MAX, 6])), Some(Timestamp(6)));
        assert_eq!(lower_median(&readings(&[9, 1, u64::MAX, 5])), Some(Timestamp(5)));
    }
}
