//! Token buckets for rate limiting.

use crate::rate_clock::RateClock;
use moka::sync::Cache;
use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The tokens available to one client, as of `since`.
#[derive(Debug)]
pub struct Bucket {
    tokens: f64,
    since: Instant,
}

/// A bucket's capacity and refill rate.
#[derive(Debug, Clone, Copy)]
pub struct Rate {
    /// The most tokens that the bucket holds.
    pub burst: f64,
    /// The tokens that are added each second.
    pub per_second: f64,
}

impl Bucket {
    /// Creates a bucket that has its whole burst.
    pub fn full(rate: Rate, now: Instant) -> Self {
        Self {
            tokens: rate.burst,
            since: now,
        }
    }

    /// Consumes one token. Returns `false` if none is available.
    pub fn take(&mut self, rate: Rate, now: Instant) -> bool {
        self.take_up_to(1, rate, now) == 1
    }

    /// Consumes `wanted` tokens, or all whole tokens if there are fewer. Returns their number.
    fn take_up_to(&mut self, wanted: usize, rate: Rate, now: Instant) -> usize {
        let regained = now.saturating_duration_since(self.since).as_secs_f64() * rate.per_second;
        self.tokens = (self.tokens + regained).min(rate.burst);
        // Threads read the clock before they lock the bucket, so `now` can be older than `since`.
        self.since = self.since.max(now);
        let taken = wanted.min(self.tokens as usize);
        self.tokens -= taken as f64;
        taken
    }
}

/// A bucket for each client. A new client starts with a full one.
pub struct Buckets<Client> {
    buckets: Cache<Client, Arc<Mutex<Bucket>>>,
    clock: RateClock,
}

impl<Client: Hash + Eq + Send + Sync + 'static> Buckets<Client> {
    /// Keeps at most `clients_max` buckets, and drops those that are unused for `idle_max`. That must be long
    /// enough for a bucket to refill.
    pub fn new(clients_max: u64, idle_max: Duration, clock: RateClock) -> Self {
        let mut builder = Cache::builder().max_capacity(clients_max);
        // The cache measures idleness in real time, so it would refill buckets while the clock stands still.
        if !RateClock::CAN_STOP {
            builder = builder.time_to_idle(idle_max);
        }
        Self {
            buckets: builder.build(),
            clock,
        }
    }

    /// Consumes `wanted` of a client's tokens, or all whole tokens if it has fewer. Returns their number.
    pub fn take_up_to(&self, client: Client, wanted: usize, rate: Rate) -> usize {
        let now = self.clock.now();
        let full = || Arc::new(Mutex::new(Bucket::full(rate, now)));
        let bucket = self.buckets.get_with(client, full);
        let mut bucket = bucket.lock().unwrap_or_else(PoisonError::into_inner);
        bucket.take_up_to(wanted, rate, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate {
        burst: 8.0,
        per_second: 4.0,
    };

    #[test]
    fn bucket_keeps_fractions_and_refills_up_to_its_burst() {
        let (clock, advance_ms) = RateClock::stopped();
        let buckets = Buckets::new(1, Duration::from_secs(2), clock);
        assert_eq!(buckets.take_up_to("client", 100, RATE), 8);
        for (elapsed_ms, regained) in [(0, 0), (125, 0), (125, 1), (1_000, 4), (60_000, 8)] {
            advance_ms(elapsed_ms);
            assert_eq!(
                buckets.take_up_to("client", 100, RATE),
                regained,
                "{elapsed_ms} ms"
            );
        }
    }

    #[test]
    #[cfg(feature = "faults")]
    fn real_idle_time_refills_nothing_while_the_clock_stands_still() {
        let (clock, _) = RateClock::stopped();
        let buckets = Buckets::new(1, Duration::ZERO, clock);
        assert_eq!(buckets.take_up_to("client", 100, RATE), 8);
        assert_eq!(buckets.take_up_to("client", 100, RATE), 0);
    }

    #[test]
    fn late_reading_of_the_clock_does_not_refill_twice() {
        let earlier = Instant::now();
        let later = earlier + Duration::from_secs(1);
        let mut bucket = Bucket::full(RATE, earlier);
        assert_eq!(bucket.take_up_to(100, RATE, later), 8);
        assert!(!bucket.take(RATE, earlier));
        assert!(!bucket.take(RATE, later));
    }
}
