//! IP addresses and ranges.

use std::net::IpAddr;

use ipnet::IpNet;

/// Length of the prefix of IPv4-mapped IPv6 addresses, `::ffff:0:0/96`.
const MAPPED_BITS: u8 = 96;

/// A range of addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Network(IpNet);

impl Network {
    /// Parses `203.0.113.0/24`, `2001:db8::/32` or a single address. Host bits are ignored.
    ///
    /// `IpNet`'s own parser is not used: it rejects `10.0.0.0/008`, which a stored policy may contain.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let network = match text.split_once('/') {
            None => IpNet::from(text.parse::<IpAddr>().ok()?),
            Some((start, bits)) if bits.len() <= 3 && bits.bytes().all(|byte| byte.is_ascii_digit()) => {
                IpNet::new(start.parse().ok()?, bits.parse().ok()?).ok()?
            }
            Some(_) => return None,
        };
        // Convert an IPv4-mapped range to IPv4, as `address` does for requests.
        let canonical = network.addr().to_canonical();
        match network.prefix_len().checked_sub(MAPPED_BITS) {
            Some(bits) if canonical.is_ipv4() => IpNet::new(canonical, bits).ok().map(Self),
            _ => Some(Self(network)),
        }
    }

    /// Whether the range contains an address. It contains none of the other IP version.
    pub(super) fn contains(&self, address: &IpAddr) -> bool {
        self.0.contains(address)
    }
}

/// Parses a request's address. An IPv4-mapped address, as a dual-stack socket reports it, becomes IPv4.
pub(super) fn address(text: &str) -> Option<IpAddr> {
    text.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::{Network, address};

    fn contains(network: &str, text: &str) -> bool {
        Network::parse(network).unwrap().contains(&address(text).unwrap())
    }

    #[test]
    fn a_range_has_the_addresses_with_its_prefix() {
        for (network, inside, outside) in [
            ("203.0.113.0/24", "203.0.113.255", "203.0.114.0"),
            ("203.0.113.77/24", "203.0.113.0", "203.0.112.255"),
            ("203.0.113.7", "203.0.113.7", "203.0.113.8"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            (
                "2001:DB8:1234:5678::/64",
                "2001:db8:1234:5678:9::",
                "2001:db8:1234:5679::",
            ),
            ("::/0", "ffff::", "10.0.0.1"),
            ("10.0.0.0/8", "::ffff:10.1.2.3", "::ffff:11.1.2.3"),
            ("::ffff:10.0.0.0/104", "10.1.2.3", "11.1.2.3"),
            ("::ffff:0:0/96", "255.255.255.255", "::1"),
            ("::ffff:10.0.0.1", "10.0.0.1", "10.0.0.2"),
            // A prefix that is shorter than that of mapped addresses stays IPv6.
            ("::ffff:10.0.0.0/95", "::fffe:0:1", "10.0.0.0"),
            ("::10.0.0.0/104", "::10.1.2.3", "10.1.2.3"),
            ("10.0.0.0/008", "10.255.255.255", "11.0.0.0"),
            ("10.0.0.1/31", "10.0.0.0", "10.0.0.2"),
            ("::1/128", "::1", "::"),
            ("2001:db8::1/032", "2001:db8:ffff::", "2001:db9::"),
        ] {
            assert!(contains(network, inside), "{network} {inside}");
            assert!(!contains(network, outside), "{network} {outside}");
        }
    }

    #[test]
    fn invalid_ranges_are_rejected() {
        for text in [
            "",
            "10.0.0.0/33",
            "::/129",
            "10.0.0.0/",
            "10.0.0.0/+8",
            "10.0.0/8",
            "010.0.0.1",
            "10.0.0.*",
            "host",
            "010.0.0.1/8",
            "10.0.0.0/0008",
            "10.0.0.0/-0",
            "10.0.0.0/256",
            "10.0.0.0/8/8",
            "10.0.0.0/ 8",
            "10.0.0.0/255.0.0.0",
            "::ffff:10.0.0.0/129",
            "fe80::1%eth0/64",
            "[::1]/128",
        ] {
            assert_eq!(Network::parse(text), None, "{text}");
        }
    }
}
