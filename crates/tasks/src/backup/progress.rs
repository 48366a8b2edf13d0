//! Tracks long work on a full backup, so that a wait for it fails only if it stops advancing.

use super::findings::lock;
use kms_storage::ProgressLog;
use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// The last report of any step that writes or reads a full backup on this node, and its time.
#[derive(Clone, Default)]
pub(super) struct Progress(Arc<Mutex<Option<(Instant, String)>>>);

impl Progress {
    /// Starts a step, such as "writing a backup". A short step reports nothing.
    pub(super) fn start(&self, name: &'static str) -> Step {
        Step {
            progress: self.clone(),
            name,
            log: ProgressLog::start(name, "bytes"),
        }
    }

    /// Returns the last report, unless it is so old that its step has ended or stalled.
    pub(super) fn current(&self) -> Option<String> {
        let (reported_at, text) = lock(&self.0).clone()?;
        (reported_at.elapsed() < 2 * ProgressLog::INTERVAL).then_some(text)
    }
}

/// A step in progress.
pub(super) struct Step {
    progress: Progress,
    name: &'static str,
    log: ProgressLog,
}

impl Step {
    pub(super) fn advance(&mut self, bytes: usize) {
        if let Some(total) = self.log.advance(bytes as u64) {
            let text = format!("{}: {} MiB so far", self.name, total >> 20);
            *lock(&self.progress.0) = Some((Instant::now(), text));
        }
    }
}

/// A reader whose bytes advance a step.
pub(super) struct CountingReader<R> {
    pub(super) inner: R,
    pub(super) step: Step,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.inner.read(buffer)?;
        self.step.advance(bytes);
        Ok(bytes)
    }
}
