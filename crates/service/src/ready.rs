//! Handles calls that arrive while the node is not ready: it turns them away during an outage, and delays them
//! while it catches up with its peer regions after a start.

use crate::Service;
use kms_platform::errors::OperationError;
use kms_platform::tls::{ListenerTls, MissedLists};
use std::time::Duration;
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
        let is_store_checked = self
            .store_checked
            .as_ref()
            .is_none_or(|checked| *checked.borrow());
        let missed = self.tls.missed_lists();
        if is_store_checked && missed.is_none() && self.replication.has_caught_up() {
            return Ok(());
        }
        Box::pin(self.await_start(missed, deadline)).await
    }

    /// Waits until the node has asked the other regions and its backup store for what it has missed.
    async fn await_start(
        &self,
        missed: Option<MissedLists>,
        deadline: Instant,
    ) -> Result<(), OperationError> {
        let checks = async {
            await_revocation_lists(&self.tls, missed, true).await?;
            if let Some(mut checked) = self.store_checked.clone() {
                drop(checked.wait_for(|is_checked| *is_checked).await);
            }
            self.replication.caught_up().await;
            Ok(())
        };
        let in_time = async {
            let max_wait = deadline.saturating_duration_since(Instant::now() + MARGIN);
            Ok(timeout(max_wait, checks).await)
        };

        // The checks cannot start without a quorum, so a missing one is reported instead.
        let (_, checked) = tokio::try_join!(self.node.read(deadline), in_time)?;
        checked.unwrap_or_else(|_| {
            let text = "this node has just started, and is asking the other regions and its backup store for the \
                        revocations that it has missed; try again";
            Err(OperationError::Unavailable(text.to_owned()))
        })
    }
}

/// Waits until a starting node knows which certificates were revoked while it was down. See
/// [`ListenerTls::await_lists`].
///
/// # Errors
/// If the caller's certificate may be among them.
pub async fn await_revocation_lists(
    tls: &ListenerTls,
    missed: Option<MissedLists>,
    needs_quorum: bool,
) -> Result<(), OperationError> {
    match missed {
        Some(missed) if !tls.await_lists(missed, needs_quorum).await => Err(OperationError::Unavailable(
            "the node received certificate revocations while starting: repeat the call".to_owned(),
        )),
        _ => Ok(()),
    }
}
