//! Polling with a deadline. Tests use this instead of fixed sleeps.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const POLL: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Polls `condition` until it returns a value.
///
/// An attempt that blocks the thread, as running `kmsctl` does, is followed by a pause of three times that
/// duration, so that waiting does not starve the nodes. Awaiting a response does not lengthen the pause, because
/// the benchmarks time recoveries with this function.
///
/// # Errors
/// If `within` elapses first. The error includes `what` and the condition's last error.
pub async fn until<T, F>(what: &str, within: Duration, mut condition: impl FnMut() -> F) -> anyhow::Result<T>
where
    F: Future<Output = anyhow::Result<T>>,
{
    let deadline = Instant::now() + within;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let (last, blocked) = match measure_blocking(pin!(timeout(left.max(POLL), condition()))).await {
            (Ok(Ok(value)), _) => return Ok(value),
            (Ok(Err(reason)), blocked) => (reason, blocked),
            (Err(_), blocked) => (anyhow::anyhow!("the check itself timed out"), blocked),
        };

        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(last.context(format!("waited {within:?} for {what}")));
        }

        // Half of the remaining time is kept for the next attempt.
        sleep((3 * blocked).min(left / 2).clamp(POLL, PAUSE_MAX)).await;
    }
}

/// Runs a future, and also returns how long it kept the thread busy.
async fn measure_blocking<F: Future>(mut future: Pin<&mut F>) -> (F::Output, Duration) {
    let mut blocked = Duration::ZERO;
    let output = poll_fn(|context| {
        let began = Instant::now();
        let poll = future.as_mut().poll(context);
        blocked += began.elapsed();
        poll
    })
    .await;

    (output, blocked)
}

/// Like [`until`], for a condition that returns a boolean.
///
/// # Errors
/// If `within` elapses first.
pub async fn until_true<F>(
    what: &str,
    within: Duration,
    mut condition: impl FnMut() -> F,
) -> anyhow::Result<()>
where
    F: Future<Output = bool>,
{
    until(what, within, || {
        let holds = condition();
        async move {
            if holds.await {
                Ok(())
            } else {
                anyhow::bail!("the condition is still false")
            }
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn blocking_attempt_is_followed_by_a_longer_pause() {
        const BLOCKED: Duration = Duration::from_millis(50);
        let mut starts = Vec::new();

        let second_attempt = || {
            starts.push(Instant::now());
            let is_second = starts.len() == 2;
            async move {
                std::thread::sleep(BLOCKED);
                is_second
            }
        };
        until_true("the second attempt", Duration::from_secs(600), second_attempt)
            .await
            .unwrap();

        assert!(starts[1] - starts[0] >= 4 * BLOCKED);
    }
}
