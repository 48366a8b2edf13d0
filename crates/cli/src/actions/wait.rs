//! Waits for a change that the service completes after it has responded.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::failure::Failure;

/// The polling interval.
const INTERVAL: Duration = Duration::from_millis(200);

/// Repeats `check` until it succeeds. After `limit`, fails with a message that names `what` and the last
/// error.
pub(crate) async fn until<T>(
    what: &str,
    limit: Duration,
    mut check: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let deadline = Instant::now() + limit;
    loop {
        match check().await {
            Err(_) if Instant::now() + INTERVAL < deadline => sleep(INTERVAL).await,
            Err(state) => {
                let seconds = limit.as_secs();
                return Err(Failure::NotYet(format!(
                    "timed out after {seconds} s waiting for {what}: {state}"
                )));
            }
            settled => return settled,
        }
    }
}
