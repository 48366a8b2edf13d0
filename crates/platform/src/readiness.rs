//! Whether the node is serving, for the listeners that report it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// Whether the node is serving requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadinessStatus {
    /// The node is serving.
    Serving,
    /// The node is not serving, for the given reason.
    NotServing(String),
}

/// A shared handle for reading and watching the node's readiness.
#[derive(Clone)]
pub struct Readiness {
    status: Arc<watch::Sender<ReadinessStatus>>,
    closing: Arc<AtomicBool>,
}

impl Default for Readiness {
    fn default() -> Self {
        let (status, _) = watch::channel(not_serving("the node is starting"));
        Self {
            status: Arc::new(status),
            closing: Arc::default(),
        }
    }
}

impl Readiness {
    /// Returns the current status.
    pub fn status(&self) -> ReadinessStatus {
        self.status.borrow().clone()
    }

    /// Subscribes to changes of the status.
    pub fn watch(&self) -> watch::Receiver<ReadinessStatus> {
        self.status.subscribe()
    }

    /// Marks the node as not serving and ignores all later updates, so that a leadership change during
    /// shutdown cannot attract clients again.
    pub fn close(&self) {
        let last = not_serving("the node is shutting down");
        self.closing.store(true, Ordering::SeqCst);
        self.status.send_if_modified(|current| replace(current, last));
    }

    /// Sets the status, unless the node is shutting down.
    pub fn set(&self, status: ReadinessStatus) {
        // The flag is read under the channel's lock, so no update can overwrite the status that `close` sets.
        self.status
            .send_if_modified(|current| !self.closing.load(Ordering::SeqCst) && replace(current, status));
    }
}

fn replace(current: &mut ReadinessStatus, status: ReadinessStatus) -> bool {
    let changed = *current != status;
    if changed {
        match &status {
            ReadinessStatus::Serving => tracing::info!("serving"),
            ReadinessStatus::NotServing(reason) => tracing::info!(%reason, "not serving"),
        }
        *current = status;
    }
    changed
}

/// Returns the status of a node that is not serving for `reason`.
pub fn not_serving(reason: &str) -> ReadinessStatus {
    ReadinessStatus::NotServing(reason.to_owned())
}
