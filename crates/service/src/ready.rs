//! Handles calls that arrive while the node is not ready: it turns them away during an outage, and delays them
//! while it catches up with its peer regions after a start.

use crate::Service;
use kms_platform::errors::OperationError;
use kms_platform::tls::ListenerTls;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The time reserved before a call's deadline for running it or for returning an error.
const MARGIN: Duration = Duration::from_millis(100);

impl Service {
    /// Waits until the region has received the changes that reachable peers had pending when this node
    /// started. Call this before reading the state, which may lack revocations until then.
    ///
    /// # Errors
    /// Fails immediately if the node has been unable to serve for longer than an election takes.
    pub async fn await_ready(&self, deadline: Instant) -> Result<(), OperationError> {
        if let Some(reason) = self.node.outage() {
            return Err(OperationError::outage(&reason));
        }
        if !self.tls.first_fetch.initialized() {
            Box::pin(await_revocation_lists(&self.tls)).await?;
        }
        if let Some(checked) = self.store_checked.as_ref().filter(|checked| !*checked.borrow()) {
            Box::pin(self.await_store_check(checked.clone(), deadline)).await?;
        }
        if self.replication.has_caught_up() {
            return Ok(());
        }
        // Without a quorum, catch-up cannot start, so report the missing quorum instead.
        self.node.read(deadline).await?;
        let max_wait = deadline.saturating_duration_since(Instant::now() + MARGIN);
        timeout(max_wait, self.replication.caught_up()).await.map_err(|_| {
            let text = "this node has just started, and is asking the other regions for the revocations that it has missed; try again";
            OperationError::Unavailable(text.to_owned())
        })
    }

    /// Waits until the node has asked its backup store whether the region's state is outdated.
    async fn await_store_check(
        &self,
        mut checked: watch::Receiver<bool>,
        deadline: Instant,
    ) -> Result<(), OperationError> {
        // The check needs a quorum too, so report a missing one instead.
        self.node.read(deadline).await?;
        let max_wait = deadline.saturating_duration_since(Instant::now() + MARGIN);
        let waited = timeout(max_wait, checked.wait_for(|is_checked| *is_checked)).await;
        waited.map(drop).map_err(|_| {
            let text = "this node has just started, and is checking its backup store; try again";
            OperationError::Unavailable(text.to_owned())
        })
    }
}

/// Waits until a starting node knows which certificates were revoked while it was down.
///
/// # Errors
/// If the caller's certificate may be among them.
pub async fn await_revocation_lists(tls: &ListenerTls) -> Result<(), OperationError> {
    if tls.await_first_fetch().await {
        return Ok(());
    }
    Err(OperationError::Unavailable(
        "the node received certificate revocations while starting: repeat the call".to_owned(),
    ))
}
