//! Structured logging to standard output. Logs never contain key material, plaintext, ciphertext or
//! credentials, because the types that hold them cannot be formatted.

mod filter;
mod lines;
mod repetitions;

use crate::config::{Log, LogFormat};
use lines::Lines;
use repetitions::Repetitions;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::{
    PanicHookInfo, {self},
};
use std::{io, thread};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

static LINES: Lines = Lines::new();

/// Logging could not be started, usually because the configured filter is invalid.
#[derive(Debug, thiserror::Error)]
#[error("log.filter: {0}")]
pub struct LoggingError(String);

/// Starts logging for the rest of the process. Logging never blocks on the output, so call [`flush`] before
/// exiting.
///
/// # Errors
/// Fails if the filter is invalid, logging has already started, or a thread cannot be spawned.
pub fn start(log: &Log) -> Result<(), LoggingError> {
    let filter = EnvFilter::try_new(filter::expand(&log.filter)).map_err(|e| LoggingError(e.to_string()))?;
    let events = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| &LINES);
    let folded = Repetitions::default();
    let started = match log.format {
        LogFormat::Text => events.with_ansi(false).finish().with(folded.clone()).try_init(),
        LogFormat::Json => {
            let events = events.json().flatten_event(true).finish();
            events.with(folded.clone()).try_init()
        }
    };
    started.map_err(|e| LoggingError(e.to_string()))?;
    panic::set_hook(Box::new(log_panic));
    spawn("log", || LINES.run_writer(io::stdout()))?;
    spawn("log-repetitions", move || folded.run_reporter())
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), LoggingError> {
    let thread = thread::Builder::new().name(name.to_owned()).spawn(work);
    thread.map(drop).map_err(|e| LoggingError(e.to_string()))
}

/// Waits up to two seconds for the queued lines to be written. Call this before the process exits.
pub fn flush() {
    LINES.flush_all();
}

/// Returns the number of log lines dropped since the process started.
pub fn lines_lost() -> u64 {
    LINES.lost()
}

/// Sends a panic to the log. The default hook writes to standard error, which blocks if its reader stalls.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let backtrace = Backtrace::capture();
    let captured = backtrace.status() == BacktraceStatus::Captured;
    let backtrace = captured.then(|| tracing::field::display(backtrace));
    tracing::error!(thread = thread::current().name(), backtrace, "{panic}");
    flush();
}
