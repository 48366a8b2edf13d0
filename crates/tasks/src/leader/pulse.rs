//! Advances log time. A pulse carries the clock readings of a majority, so that one wrong clock cannot
//! trigger a deletion early.

use super::{Leader, propose};
use kms_domain::model::command::Pulse;
use kms_domain::vocabulary::{NodeId, Timestamp};
use kms_domain::{Command, Guard};
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for reading the other nodes' clocks.
const CLOCKS_TIMEOUT: Duration = Duration::from_millis(800);

/// Reads the clocks of a majority, and proposes a pulse if the state has work due at their median or the
/// replication driver needs one.
pub(super) async fn propose_if_needed(leader: &Leader) {
    let readings = match leader.raft.clocks(Instant::now() + CLOCKS_TIMEOUT).await {
        Ok(readings) => readings,
        Err(error) => {
            tracing::debug!(%error, "cannot read the clocks of a majority of nodes");
            return;
        }
    };
    let Some(median) = lower_median(&readings) else {
        return;
    };
    let wanted = leader.raft.view().state.wants_pulse(median) || leader.replication.wants_pulse();
    if wanted {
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
