//! Timeouts and waits that make a test's result independent of the machine's speed.

use std::time::Duration;

use tokio::time::Instant;

use crate::{MembershipError, RaftSettings};

/// The time limit for anything that is expected to happen. Only a failing test reaches it.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(60);

const HOUR_MS: u64 = 3_600_000;

/// Settings with which no lease expires and no node starts an election during a test, however long the
/// machine stalls.
pub(super) fn long_timeouts() -> RaftSettings {
    RaftSettings {
        election_ms_min: HOUR_MS,
        election_ms_max: 2 * HOUR_MS,
        boot_count_interval_ms: HOUR_MS,
        ..RaftSettings::default()
    }
}

/// Settings with which a node without a leader attempts several elections within [`SEVERAL_ELECTIONS`].
pub(super) fn short_timeouts() -> RaftSettings {
    RaftSettings {
        election_ms_min: 110,
        election_ms_max: 150,
        ..RaftSettings::default()
    }
}

pub(super) const SEVERAL_ELECTIONS: Duration = Duration::from_secs(1);

/// The deadline of a call that is expected to end before it.
pub(super) fn long_deadline() -> Instant {
    Instant::now() + LONG_WAIT
}

/// A deadline that no test reaches. With [`finishes`], it shows that a call does not wait for its deadline.
pub(super) fn in_an_hour() -> Instant {
    Instant::now() + Duration::from_millis(HOUR_MS)
}

/// The deadline of a call that cannot succeed, and may wait until its deadline.
pub(super) fn short_deadline() -> Instant {
    Instant::now() + Duration::from_millis(300)
}

/// Awaits a future; fails the test after [`LONG_WAIT`].
pub(super) async fn finishes<T>(what: &str, future: impl Future<Output = T>) -> T {
    let outcome = tokio::time::timeout(LONG_WAIT, future).await;
    outcome.unwrap_or_else(|_| panic!("timed out waiting until: {what}"))
}

/// Repeats an attempt until it returns a value; fails the test after [`LONG_WAIT`].
pub(super) async fn retry<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let attempts = async {
        loop {
            if let Some(value) = attempt().await {
                return value;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    finishes(what, attempts).await
}

/// Polls a condition until it holds; fails the test after [`LONG_WAIT`].
pub(super) async fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    retry(what, async || condition()).await
}

/// Repeats a membership change while it fails because a stall let the leader's lease expire.
pub(super) async fn despite_expired_leases(
    change: impl AsyncFn() -> Result<(), MembershipError>,
) -> Result<(), MembershipError> {
    retry(
        "the leader keeps its lease during a change",
        async || match change().await {
            Err(MembershipError::NotLeader { .. } | MembershipError::Unconfirmed(_)) => None,
            outcome => Some(outcome),
        },
    )
    .await
}
