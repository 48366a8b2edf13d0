//! Slows down an address whose web identity tokens keep being rejected.
//!
//! Anyone can send a token, and each one costs a read of the state and a signature check. Many callers can
//! share one address behind NAT or a load balancer, so no request is rejected unchecked. Instead, rejections
//! beyond the address's allowance are delayed, which limits what each connection can cost.

use ipnet::Ipv6Net;
use kms_platform::bucket::{Buckets, Rate};
use kms_platform::rate_clock::RateClock;
use std::net::IpAddr;
use std::time::Duration;

/// How long a rejection beyond the allowance is delayed.
pub(crate) const REJECTION_DELAY: Duration = Duration::from_secs(1);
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
pub(crate) struct FailedTokens {
    allowance: Buckets<IpAddr>,
}

impl FailedTokens {
    pub(crate) fn new(clock: RateClock) -> Self {
        Self {
            allowance: Buckets::new(ADDRESSES_MAX, FORGOTTEN_AFTER, clock),
        }
    }

    /// Counts a rejection, and returns whether it is within the address's allowance.
    pub(crate) fn allows_another(&self, from: IpAddr) -> bool {
        self.allowance.take_up_to(rate_limit_key(from), 1, FAILURES) == 1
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
        let (clock, advance_ms) = RateClock::stopped();
        let failed = FailedTokens::new(clock);
        let allowed = |address: &str| {
            let address = address.parse().unwrap();
            (0..1_000).filter(|_| failed.allows_another(address)).count()
        };
        assert_eq!(allowed("2001:db8::1"), 100);
        assert_eq!(allowed("2001:db8::2"), 0, "the same /64 prefix");
        assert_eq!(allowed("2001:db8:0:1::1"), 100);
        advance_ms(1_000);
        assert_eq!(allowed("2001:db8::1"), 10);
    }
}
