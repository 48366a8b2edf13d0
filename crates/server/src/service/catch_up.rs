//! Holds calls back while a node that has just started waits for its peer regions.

use super::Service;
use crate::errors::OperationError;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The part of a call's time that is left for the work, or for reporting why it was not done.
const MARGIN: Duration = Duration::from_millis(100);

impl Service {
    /// Waits until the region has what reachable peers had for it when this node started. Call it before
    /// reading the state, which may lack revocations until then.
    pub(crate) async fn await_catch_up(&self, deadline: Instant) -> Result<(), OperationError> {
        if self.replication.has_caught_up() {
            return Ok(());
        }
        // Without a quorum the wait has not begun, and the missing quorum is the cause to report.
        self.node.read(deadline).await?;
        let max_wait = deadline.saturating_duration_since(Instant::now() + MARGIN);
        timeout(max_wait, self.replication.caught_up()).await.map_err(|_| {
            let text = "this node has just started, and waits up to 5 s for changes from peer regions; try again";
            OperationError::Unavailable(text.to_owned())
        })
    }
}
