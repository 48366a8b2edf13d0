//! Logs the progress of work whose duration grows with the state.

use std::time::{Duration, Instant};

/// Counts the work of one step, and logs the count at intervals. A short step logs nothing.
#[derive(Debug)]
pub struct ProgressLog {
    step: &'static str,
    unit: &'static str,
    done: u64,
    logged_at: Instant,
}

impl ProgressLog {
    /// The least time between two lines.
    pub const INTERVAL: Duration = Duration::from_secs(5);

    /// Starts a step, such as "loading the state", whose work is counted in a unit such as "rows".
    pub fn start(step: &'static str, unit: &'static str) -> Self {
        Self {
            step,
            unit,
            done: 0,
            logged_at: Instant::now(),
        }
    }

    /// Adds finished work. Returns the total if it was logged.
    pub fn advance(&mut self, amount: u64) -> Option<u64> {
        self.done = self.done.saturating_add(amount);
        if self.logged_at.elapsed() < Self::INTERVAL {
            return None;
        }

        self.logged_at = Instant::now();
        tracing::info!("{}: {} {} so far", self.step, self.done, self.unit);
        Some(self.done)
    }
}
