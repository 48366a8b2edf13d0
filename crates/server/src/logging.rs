//! Structured logs on standard output. What is logged never holds key material, plaintext, ciphertext or credentials:
//! no type that carries them can be formatted.

mod lines;
mod repetitions;

use crate::config::{Log, LogFormat};
use lines::Lines;
use repetitions::Repetitions;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::{self, PanicHookInfo};
use std::{io, thread};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

static LINES: Lines = Lines::new();

/// The filter of the configuration cannot be read, or logging was started twice.
#[derive(Debug, thiserror::Error)]
#[error("log.filter: {0}")]
pub struct LoggingError(String);

/// The Raft core tells of every internal step at `info`, and of each failed call several times at `warn`, where `kms-raft`
/// names the member and the reason; unless it is asked for by name, only its errors are shown.
fn with_quiet_openraft(filter: &str) -> String {
    match filter.contains("openraft") {
        true => filter.to_owned(),
        false => format!("{filter},openraft=error"),
    }
}

/// Starts logging for the rest of the process's life. Nobody who logs waits for a reader: [`flush`] does.
///
/// # Errors
/// When the filter is malformed, logging has begun already, or no thread can be started.
pub fn start(log: &Log) -> Result<(), LoggingError> {
    let filter =
        EnvFilter::try_new(with_quiet_openraft(&log.filter)).map_err(|e| LoggingError(e.to_string()))?;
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

/// Waits until all lines are written, for a moment at most: to be called before the process ends.
pub fn flush() {
    LINES.flush_all();
}

/// How many lines of the log have been lost since the process began.
pub fn lines_lost() -> u64 {
    LINES.lost()
}

/// Standard error, where panics go otherwise, may have a reader that stalls, too.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let backtrace = Backtrace::capture();
    let captured = backtrace.status() == BacktraceStatus::Captured;
    let backtrace = captured.then(|| tracing::field::display(backtrace));
    tracing::error!(thread = thread::current().name(), backtrace, "{panic}");
    flush();
}
