//! Slows down an address whose web identity tokens keep being rejected.
//!
//! Anyone can send a token, and each one costs a read of the state and a signature check. Many callers can
//! share one address behind NAT or a load balancer, so no request is rejected unchecked. Instead, rejections
//! beyond the address's allowance are delayed, which limits what each connection can cost.

use crate::bucket::{Bucket, Rate};
use ipnet::Ipv6Net;
use moka::sync::Cache;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long a rejection beyond the allowance is delayed.
pub(super) const REJECTION_DELAY: Duration = Duration::from_secs(1);
/// The rejections that an address receives without delay.
const FAILURES: Rate = Rate {
    burst: 100.0,
    per_second: 10.0,
};
/// The most addresses that are tracked. Those without recent failures are evicted first.
const ADDRESSES_MAX: u64 = 10_000;
/// After this long without a failure, an address has its full allowance again.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// The remaining allowance of rejections for each address.
pub(super) struct FailedTokens {
    allowance: Cache<IpAddr, Arc<Mutex<Bucket>>>,
}

impl FailedTokens {
    pub(super) fn new() -> Self {
        let allowance = Cache::builder()
            .max_capacity(ADDRESSES_MAX)
            .time_to_idle(FORGOTTEN_AFTER)
            .build();
        Self { allowance }
    }

    /// Counts a rejection, and returns whether it is within the address's allowance.
    pub(super) fn allows_another(&self, from: IpAddr, now: Instant) -> bool {
        let full = || Arc::new(Mutex::new(Bucket::full(FAILURES, now)));
        let allowance = self.allowance.get_with(rate_limit_key(from), full);
        let mut allowance = allowance.lock().unwrap_or_else(PoisonError::into_inner);
        allowance.take(FAILURES, now)
    }
}

/// Groups IPv6 addresses by their /64 prefix, because one client usually controls a whole prefix.
fn rate_limit_key(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(ip) => IpAddr::V6(Ipv6Net::new_assert(ip, 64).network()),
        v4 => v4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_own_allowance_of_rejections() {
        let (failed, now) = (FailedTokens::new(), Instant::now());
        let [one, other]: [IpAddr; 2] = ["2001:db8::1", "2001:db8:0:1::1"].map(|ip| ip.parse().unwrap());
        let failures = (0..1_000).filter(|_| failed.allows_another(one, now)).count();
        assert_eq!(failures, FAILURES.burst as usize);
        assert!(!failed.allows_another("2001:db8::2".parse().unwrap(), now));
        assert!(failed.allows_another(other, now));
        assert!(failed.allows_another(one, now + Duration::from_secs(1)));
    }
}
