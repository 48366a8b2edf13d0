//! The signals that a node handles: SIGTERM and SIGINT stop it, and SIGHUP reloads its certificates.

use super::NodeError;
use nix::sys::signal::SigSet;
use nix::sys::signal::Signal::SIGHUP;
use std::io;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Blocks SIGHUP, whose default action terminates the process, until [`run`](super::run) handles it. Call
/// this before starting any thread, so that all threads inherit the signal mask.
///
/// # Errors
/// Fails if the signal mask cannot be changed.
pub fn defer_hangup() -> io::Result<()> {
    Ok(SigSet::from(SIGHUP).thread_block()?)
}

/// Subscribes to SIGHUP. A signal that arrived since [`defer_hangup`] is delivered now.
pub(super) fn subscribe_to_hangup() -> Result<Signal, NodeError> {
    let hangup = signal(SignalKind::hangup()).map_err(failed)?;
    let unblocked = SigSet::from(SIGHUP).thread_unblock();
    unblocked.map_err(|error| failed(error.into()))?;
    Ok(hangup)
}

/// A subscription to SIGTERM and SIGINT.
pub(super) struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    pub(super) fn subscribe() -> Result<Self, NodeError> {
        Ok(Self {
            terminate: signal(SignalKind::terminate()).map_err(failed)?,
            interrupt: signal(SignalKind::interrupt()).map_err(failed)?,
        })
    }

    pub(super) async fn received(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => tracing::info!("SIGTERM"),
            _ = self.interrupt.recv() => tracing::info!("SIGINT"),
        }
    }
}

fn failed(source: io::Error) -> NodeError {
    NodeError::Process {
        what: "subscribing to signals",
        source,
    }
}
