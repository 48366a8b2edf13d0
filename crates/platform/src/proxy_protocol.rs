//! Version 2 of the PROXY protocol, with which a TCP load balancer passes on its client's address.
//!
//! The header is not authenticated, so it is parsed only on connections from the configured networks. Those
//! must send it, because a missing header would give every client the balancer's address.

use ipnet::IpNet;
use proxy_header::{ParseConfig, ProxyHeader};
use serde::Deserialize;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
const VERSION_1_PREFIX: &[u8] = b"PROXY TCP";
/// The size of the header's fixed part, which ends with the length of the rest.
const FIXED_BYTES: usize = 16;
/// The limit for the addresses and extensions.
const REST_BYTES_MAX: usize = 4_096;
/// How many of a connection's first bytes [`Balancers::permits_start`] needs.
pub const HEADER_START_BYTES: usize = SIGNATURE.len();

/// The networks of the load balancers in front of one listener.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(try_from = "Vec<String>")]
pub struct Balancers(Vec<IpNet>);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum HeaderError {
    #[error("it sent a PROXY protocol header, but is not in this listener's proxy_protocol_from")]
    Unexpected,
    #[error("it is in this listener's proxy_protocol_from, but sent no PROXY protocol header")]
    Missing,
    #[error("it sent version 1 of the PROXY protocol; configure the balancer for version 2")]
    Version1,
    #[error("its PROXY protocol header is malformed or too long")]
    Malformed,
    #[error("it closed the connection before the end of a PROXY protocol header")]
    Closed,
}

impl TryFrom<Vec<String>> for Balancers {
    type Error = String;

    fn try_from(networks: Vec<String>) -> Result<Self, String> {
        let parse = |text: &String| {
            text.parse::<IpNet>()
                .or_else(|_| text.parse::<IpAddr>().map(IpNet::from))
                .map_err(|_| format!("{text:?} is not an IP address or a network such as 10.0.0.0/24"))
        };
        networks.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }
}

impl Balancers {
    /// Whether the listener has no balancer.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn contains(&self, address: IpAddr) -> bool {
        // A listener on `[::]` sees IPv4 peers as mapped IPv6 addresses.
        let canonical = address.to_canonical();
        self.0
            .iter()
            .any(|network| network.contains(&canonical) || network.contains(&address))
    }

    /// Returns the client's address for a new connection from `peer`, and consumes a balancer's header.
    /// Returns `None`, after logging the reason, if the connection must be closed.
    pub async fn client_address(
        &self,
        listener: &'static str,
        socket: &mut (impl AsyncRead + Unpin),
        peer: SocketAddr,
        max_wait: Duration,
    ) -> Option<SocketAddr> {
        if !self.contains(peer.ip()) {
            return Some(peer);
        }

        let source = timeout(max_wait, read_source(socket)).await;
        match source.unwrap_or(Err(HeaderError::Missing)) {
            Ok(source) => return Some(source.unwrap_or(peer)),
            // TCP health checks end in this way.
            Err(reason @ HeaderError::Closed) => {
                tracing::debug!(listener, %peer, %reason, "connection closed")
            }
            Err(reason) => report_rejection(listener, peer, &reason),
        }
        None
    }

    /// Returns false, after logging the reason, if `peer` is not a balancer but its first bytes are a header.
    /// This only improves the log: a header would otherwise be rejected as invalid TLS or HTTP.
    pub fn permits_start(&self, listener: &'static str, start: &[u8], peer: SocketAddr) -> bool {
        let is_header = start.starts_with(SIGNATURE) || start.starts_with(VERSION_1_PREFIX);
        if is_header && !self.contains(peer.ip()) {
            report_rejection(listener, peer, &HeaderError::Unexpected);
            return false;
        }
        true
    }
}

fn report_rejection(listener: &'static str, peer: SocketAddr, reason: &HeaderError) {
    metrics::counter!("kms_connections_refused_total", "listener" => listener, "reason" => "proxy")
        .increment(1);
    // Without the port, the log suppresses the repetitions.
    tracing::warn!(listener, peer = %peer.ip(), %reason, "connection rejected");
}

/// Reads exactly one header. It has no source if the balancer connects on its own behalf.
async fn read_source(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<SocketAddr>, HeaderError> {
    let mut fixed = [0; FIXED_BYTES];
    stream
        .read_exact(&mut fixed)
        .await
        .map_err(|_| HeaderError::Closed)?;
    if fixed.starts_with(VERSION_1_PREFIX) {
        return Err(HeaderError::Version1);
    }
    if !fixed.starts_with(SIGNATURE) {
        return Err(HeaderError::Missing);
    }

    let [.., high, low] = fixed;
    let rest_bytes = usize::from(u16::from_be_bytes([high, low]));
    if rest_bytes > REST_BYTES_MAX {
        return Err(HeaderError::Malformed);
    }

    let mut bytes = fixed.to_vec();
    bytes.resize(FIXED_BYTES + rest_bytes, 0);
    stream
        .read_exact(&mut bytes[FIXED_BYTES..])
        .await
        .map_err(|_| HeaderError::Closed)?;

    let (header, _) =
        ProxyHeader::parse(&bytes, ParseConfig::default()).map_err(|_| HeaderError::Malformed)?;
    Ok(header.proxied_address().map(|addresses| addresses.source))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A header for 192.0.2.7:258, with one extension.
    const HEADER: &[u8] =
        b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x10\xc0\0\x02\x07\x0a\0\0\x01\x01\x02\x1b\xc2\x04\0\x01\0";

    async fn read(mut bytes: &[u8]) -> Result<Option<SocketAddr>, HeaderError> {
        read_source(&mut bytes).await
    }

    #[tokio::test]
    async fn header_yields_its_source_and_leaves_the_payload() {
        let bytes = [HEADER, b"POST"].concat();
        let mut stream = bytes.as_slice();
        assert_eq!(
            read_source(&mut stream).await,
            Ok(Some(SocketAddr::from(([192, 0, 2, 7], 258))))
        );
        assert_eq!(stream, b"POST");
        assert_eq!(read(&[SIGNATURE, b"\x20\0\0\0"].concat()).await, Ok(None));
    }

    #[tokio::test]
    async fn invalid_headers_are_rejected_with_the_cause() {
        assert_eq!(read(b"POST / HTTP/1.1\r\n").await, Err(HeaderError::Missing));
        assert_eq!(
            read(b"PROXY TCP4 192.0.2.7 10.0.0.1 1 2\r\n").await,
            Err(HeaderError::Version1)
        );
        for rest in [b"\x21\x11\xff\xff", b"\x21\x11\0\0", b"\x31\0\0\0"] {
            assert_eq!(
                read(&[SIGNATURE, rest].concat()).await,
                Err(HeaderError::Malformed)
            );
        }
        for length in 0..HEADER.len() {
            assert_eq!(read(&HEADER[..length]).await, Err(HeaderError::Closed));
        }
    }

    /// The command, the address family and the length decide everything that the parser reads.
    #[tokio::test]
    async fn no_command_family_or_length_makes_the_parser_panic_or_overrun() {
        let rest: Vec<u8> = (0..=255).collect();
        for command in [0x00, 0x20, 0x21, 0x22, 0xff] {
            for [family, length] in (0..=u16::MAX).map(u16::to_be_bytes) {
                let bytes = [SIGNATURE, &[command, family, 0, length], &rest].concat();
                let mut stream = bytes.as_slice();
                if let Ok(Some(_)) = read_source(&mut stream).await {
                    assert!(command == 0x21 && length >= 12, "{command} {family} {length}");
                }
                assert_eq!(stream, &rest[usize::from(length)..]);
            }
        }
    }

    #[test]
    fn balancers_are_networks_or_single_addresses() {
        let balancers = Balancers::try_from(vec!["10.0.0.0/24".to_owned(), "fd00::1".to_owned()]).unwrap();
        for (address, is_listed) in [
            ("10.0.0.9", true),
            ("::ffff:10.0.0.9", true),
            ("fd00::1", true),
            ("10.0.1.9", false),
            ("fd00::2", false),
        ] {
            assert_eq!(
                balancers.contains(address.parse().unwrap()),
                is_listed,
                "{address}"
            );
        }
        let error = Balancers::try_from(vec!["balancer.example".to_owned()]).unwrap_err();
        assert!(error.contains("balancer.example"), "{error}");
    }
}
