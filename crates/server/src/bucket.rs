//! A token bucket for rate limiting.

use tokio::time::Instant;

/// The tokens available to one client, as of `since`.
#[derive(Debug)]
pub(crate) struct Bucket {
    tokens: f64,
    since: Instant,
}

/// A bucket's capacity and refill rate.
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

    /// Consumes one token. Returns `false` if none is available.
    pub(crate) fn take(&mut self, rate: Rate, now: Instant) -> bool {
        self.take_up_to(1, rate, now) == 1
    }

    /// Consumes `wanted` tokens, or all whole tokens if there are fewer. Returns their number.
    pub(crate) fn take_up_to(&mut self, wanted: usize, rate: Rate, now: Instant) -> usize {
        let regained = now.saturating_duration_since(self.since).as_secs_f64() * rate.per_second;
        self.tokens = (self.tokens + regained).min(rate.burst);
        self.since = now;
        let taken = wanted.min(self.tokens as usize);
        self.tokens -= taken as f64;
        taken
    }
}
