//! How often an address may show tokens that prove nobody. Anyone can send them, and each costs a look at the state and a signature's
//! check; whoever has good ones is never held up.

use crate::bucket::{Bucket, Rate};
use ipnet::Ipv6Net;
use moka::sync::Cache;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Failures that an address may have.
const FAILURES: Rate = Rate {
    burst: 100.0,
    per_second: 10.0,
};
/// Addresses that are remembered; those that fail no more go first.
const ADDRESSES_MAX: u64 = 10_000;
/// After this long an address has all its failures back.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// What is left to each address.
pub(super) struct FailedTokens {
    left: Cache<IpAddr, Arc<Mutex<Bucket>>>,
}

impl FailedTokens {
    pub(super) fn new() -> Self {
        let left = Cache::builder()
            .max_capacity(ADDRESSES_MAX)
            .time_to_idle(FORGOTTEN_AFTER)
            .build();
        Self { left }
    }

    /// Takes a failure in advance; `false` if there is none left.
    pub(super) fn begin(&self, from: IpAddr, now: Instant) -> bool {
        self.of(from, now, |left| left.take(FAILURES, now))
    }

    /// Gives it back to whoever has shown a good token.
    pub(super) fn succeeded(&self, from: IpAddr, now: Instant) {
        self.of(from, now, |left| left.give_back(FAILURES));
    }

    fn of<T>(&self, from: IpAddr, now: Instant, change: impl FnOnce(&mut Bucket) -> T) -> T {
        let full = || Arc::new(Mutex::new(Bucket::full(FAILURES, now)));
        let left = self.left.get_with(neighbourhood(from), full);
        change(&mut left.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Whoever has one IPv6 address has 2^64 of them.
fn neighbourhood(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(ip) => IpAddr::V6(Ipv6Net::new_assert(ip, 64).network()),
        v4 => v4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_fails_so_often_and_good_tokens_cost_nothing() {
        let (failed, now) = (FailedTokens::new(), Instant::now());
        let [one, other]: [IpAddr; 2] = ["2001:db8::1", "2001:db8:0:1::1"].map(|ip| ip.parse().unwrap());
        for _ in 0..1_000 {
            assert!(failed.begin(one, now));
            failed.succeeded(one, now);
        }
        let failures = (0..1_000).filter(|_| failed.begin(one, now)).count();
        assert_eq!(failures, FAILURES.burst as usize);
        assert!(!failed.begin("2001:db8::2".parse().unwrap(), now));
        assert!(failed.begin(other, now));
        assert!(failed.begin(one, now + Duration::from_secs(1)));
    }
}
