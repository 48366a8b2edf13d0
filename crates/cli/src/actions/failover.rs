//! Fails over or readmits a region, and follows the keys until they have a primary.

use std::time::Duration;

use kms_proto::admin::v1::{
    GetLossesRequest, GetLossesResponse, PromoteAfterLossRequest, PromoteAfterLossResponse,
};
use kms_text::count;
use tokio::time::{Instant, sleep};

use super::{Notice, Notify};
use crate::connection::{Connection, Repeat};
use crate::failure::Failure;
use crate::session::Session;

/// The time limit for the call that starts a failover. The server collects votes, and may then wait for the keys to
/// have a primary.
pub(crate) const PROMOTION_TIMEOUT: Duration = Duration::from_secs(90);

/// How long a command follows a failover that makes no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// How often it checks the progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sends a failover, a readmission or their dry run to the selected region.
pub(crate) async fn promote(
    session: &Session,
    request: PromoteAfterLossRequest,
    notify: Notify<'_>,
) -> Result<PromoteAfterLossResponse, Failure> {
    fail_over(&session.admin(PROMOTION_TIMEOUT)?, request, notify).await
}

/// Sends the request, and waits until the keys have a primary, for as long as they make progress.
pub(crate) async fn fail_over(
    connection: &Connection,
    request: PromoteAfterLossRequest,
    notify: Notify<'_>,
) -> Result<PromoteAfterLossResponse, Failure> {
    let request = PromoteAfterLossRequest {
        returns_early: true,
        ..request
    };

    let mut response = connection.call_with(Repeat::Unsafe, request).await?;

    let mut unfinished = response.unfinished.take().unwrap_or(0);
    let mut silent: Vec<String> = Vec::new();
    let mut progressed_at = Instant::now();
    while unfinished > 0 {
        if progressed_at.elapsed() >= STALL_TIMEOUT {
            let keys = count(unfinished, "key");
            return Err(Failure::NotYet(format!(
                "resolution {} has passed, but the failover of {keys} has made no progress for {} s: `kmsctl disaster \
                 status` shows the unreachable regions",
                response.resolution,
                STALL_TIMEOUT.as_secs()
            )));
        }
        notify(Notice::FailingOver { keys: unfinished });
        sleep(POLL_INTERVAL).await;

        // The failover continues although a call fails, so that only counts as a lack of progress.
        match connection.call(GetLossesRequest {}).await {
            Ok(losses) => {
                // The number also changes when a region stops or resumes responding, which is no progress.
                let left = count_unfinished(&response, &losses);
                if left < unfinished && losses.silent == silent {
                    progressed_at = Instant::now();
                }
                unfinished = left;
                silent = losses.silent;
            }
            Err(failure) => notify(Notice::ProgressUnknown {
                problem: failure.to_string(),
            }),
        }
    }
    Ok(response)
}

/// Counts the keys that are still failing over. That includes all keys of a successor that does not respond.
fn count_unfinished(failover: &PromoteAfterLossResponse, losses: &GetLossesResponse) -> u64 {
    let unknown: u64 = failover
        .successors
        .iter()
        .filter(|successor| losses.silent.contains(&successor.region))
        .map(|successor| successor.keys)
        .sum();

    losses.failing_over().max(unknown)
}

/// Returns the regions that were declared lost.
pub(crate) async fn get_losses(session: &Session) -> Result<GetLossesResponse, Failure> {
    let connection = session.admin(Duration::from_secs(20))?;
    let mut losses = connection.call(GetLossesRequest {}).await?;
    // Only a running command needs this number, so it is not part of the output.
    losses.failing_over = None;
    Ok(losses)
}
