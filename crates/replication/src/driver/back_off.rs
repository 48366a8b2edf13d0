//! Exponential back-off, with jitter so that nodes do not retry in step. It is kept in memory, so a new
//! leader starts from the initial delay.

use std::time::Duration;

/// Computes the delay after consecutive failures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BackOff {
    first: Duration,
    longest: Duration,
    failures: u32,
}

impl BackOff {
    pub(crate) fn new((first, longest): (Duration, Duration)) -> Self {
        Self {
            first,
            longest,
            failures: 0,
        }
    }

    /// Returns to the initial delay.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }

    /// Counts a failure and returns the delay. `fraction`, from 0 to 1, is the jitter: it scales the delay to
    /// between 50% and 100%.
    pub(crate) fn next(&mut self, fraction: f64) -> Duration {
        let doublings = self.failures.min(16);
        self.failures = self.failures.saturating_add(1);
        let wait = self.first.saturating_mul(1 << doublings).min(self.longest);
        wait.mul_f64(0.5 + fraction.clamp(0.0, 1.0) / 2.0)
    }
}
