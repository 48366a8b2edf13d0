//! Reports the progress of a long step on standard error.

use std::time::{Duration, Instant};

use crate::output;

/// The least time between two lines. A shorter step prints none.
const INTERVAL: Duration = Duration::from_secs(2);

/// Prints lines of progress at a readable rate.
pub(crate) struct ProgressLines {
    printed_at: Instant,
}

impl ProgressLines {
    pub(crate) fn start() -> Self {
        Self {
            printed_at: Instant::now(),
        }
    }

    /// Prints `line`, unless the previous one is recent.
    pub(crate) fn report(&mut self, line: &str) {
        if self.printed_at.elapsed() >= INTERVAL {
            output::print_stderr(line);
            self.printed_at = Instant::now();
        }
    }
}
