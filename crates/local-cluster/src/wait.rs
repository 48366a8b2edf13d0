//! Polling with a deadline. Tests use this instead of fixed sleeps.

use std::future::Future;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(25);

/// Polls `condition` until it returns a value.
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
        let last = match tokio::time::timeout(left.max(POLL), condition()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(reason)) => reason,
            Err(_) => anyhow::anyhow!("the check itself timed out"),
        };
        if Instant::now() >= deadline {
            return Err(last.context(format!("waited {within:?} for {what}")));
        }
        sleep(POLL).await;
    }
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
