//! A token bucket: so many at once, and so many more a second.

use tokio::time::Instant;

/// What is left to somebody.
#[derive(Debug)]
pub(crate) struct Bucket {
    tokens: f64,
    since: Instant,
}

/// How much a bucket holds, and how fast it fills.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rate {
    pub(crate) burst: f64,
    pub(crate) per_second: f64,
}

impl Bucket {
    pub(crate) fn full(rate: Rate, now: Instant) -> Self {
        Self {
            tokens: rate.burst,
            since: now,
        }
    }

    /// Takes one out; `false` if there is none.
    pub(crate) fn take(&mut self, rate: Rate, now: Instant) -> bool {
        let regained = now.saturating_duration_since(self.since).as_secs_f64() * rate.per_second;
        self.tokens = (self.tokens + regained).min(rate.burst);
        self.since = now;
        let is_enough = self.tokens >= 1.0;
        if is_enough {
            self.tokens -= 1.0;
        }
        is_enough
    }
}
