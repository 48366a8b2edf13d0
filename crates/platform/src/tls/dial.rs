//! Outbound mutual TLS connections to nodes of this region and of peer regions.
//!
//! The standard verifier checks the peer's DNS name, and this module then checks its URI. Channels connect on
//! first use and reconnect automatically, using the certificates that are current at that time.

use super::lifetime::CertificateBoundStream;
use super::reload::ReloadingTls;
use crate::identity::{
    IdentityError, {self},
};
use hyper_util::rt::TokioIo;
use kms_domain::model::rows::PeerRegion;
use kms_domain::vocabulary::{NodeId, RegionName};
use rustls::ClientConfig;
use rustls_pki_types::{CertificateDer, ServerName};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

/// The timeout for DNS resolution, and separately for connecting to each address, including the TLS
/// handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between HTTP/2 keepalive pings.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The kernel closes a connection on which TCP makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The time limit of a ping, which may wait behind a full HTTP/2 window on a slow link. It matters only if a
/// proxy acknowledges data that it cannot deliver.
const KEEPALIVE_TIMEOUT: Duration = kms_raft::transfer_time(1 << 20);

/// Dials the raft listeners of this region's nodes.
#[derive(Clone)]
pub struct NodeDialler {
    tls: Arc<ReloadingTls>,
    cluster: Arc<str>,
    region: RegionName,
}

impl NodeDialler {
    /// Creates a dialler that presents the Raft listener's certificate.
    pub fn new(tls: Arc<ReloadingTls>, cluster: &str, region: RegionName) -> Self {
        Self {
            tls,
            cluster: cluster.into(),
            region,
        }
    }

    /// Returns a lazily connected channel to `node` at `authority` (`host:port`).
    ///
    /// # Errors
    /// If the address is malformed.
    pub fn channel_to(&self, node: NodeId, authority: &str) -> Result<Channel, String> {
        self.target(node).channel(authority)
    }

    pub(super) fn target(&self, node: NodeId) -> Target {
        Target {
            tls: Arc::clone(&self.tls),
            dns_name: identity::node_dns_name(&self.cluster, &self.region, node),
            cluster: Arc::clone(&self.cluster),
            region: self.region.clone(),
            node: Some(node),
            issuer_spki_sha256: None,
        }
    }
}

/// Dials the replication listeners of other regions' nodes.
#[derive(Clone)]
pub struct RegionDialler {
    tls: Arc<ReloadingTls>,
    cluster: Arc<str>,
}

impl RegionDialler {
    /// Creates a dialler that presents the replication listener's certificate.
    pub fn new(tls: Arc<ReloadingTls>, cluster: &str) -> Self {
        Self {
            tls,
            cluster: cluster.into(),
        }
    }

    /// Returns a lazily connected channel to a node of `region` at `authority` (`host:port`). The node's
    /// certificate must be issued by the pinned CA.
    ///
    /// # Errors
    /// If the address is malformed.
    pub fn channel_to(
        &self,
        region: &RegionName,
        issuer_spki_sha256: [u8; 32],
        authority: &str,
    ) -> Result<Channel, String> {
        let target = Target {
            tls: Arc::clone(&self.tls),
            dns_name: identity::region_dns_name(&self.cluster, region),
            cluster: Arc::clone(&self.cluster),
            region: region.clone(),
            node: None,
            issuer_spki_sha256: Some(issuer_spki_sha256),
        };
        target.channel(authority)
    }
}

/// The identity that the remote node must present.
pub(super) struct Target {
    tls: Arc<ReloadingTls>,
    dns_name: String,
    cluster: Arc<str>,
    region: RegionName,
    node: Option<NodeId>,
    issuer_spki_sha256: Option<[u8; 32]>,
}

impl Target {
    fn channel(self, authority: &str) -> Result<Channel, String> {
        // The connector provides TLS. With `https`, tonic would add a second TLS layer.
        let endpoint = Endpoint::from_shared(format!("http://{authority}"))
            .map_err(|e| format!("address {authority:?}: {e}"))?
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        let target = Arc::new(self);
        Ok(
            endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
                let target = Arc::clone(&target);
                async move { target.connect(uri).await.map(TokioIo::new) }
            })),
        )
    }

    async fn connect(&self, uri: Uri) -> io::Result<CertificateBoundStream<TlsStream<TcpStream>>> {
        let host = uri.host().unwrap_or_default();
        // A URI has brackets around an IPv6 address, but `lookup_host` expects none.
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let addresses = tokio::net::lookup_host((host, uri.port_u16().unwrap_or(443)));
        self.connect_to_any(with_connect_timeout(addresses).await?).await
    }

    /// Tries the addresses in order, each with its own timeout, so that an unresponsive one does not block
    /// the rest.
    pub(super) async fn connect_to_any(
        &self,
        addresses: impl Iterator<Item = SocketAddr>,
    ) -> io::Result<CertificateBoundStream<TlsStream<TcpStream>>> {
        let mut outcome = Err(io::Error::new(
            io::ErrorKind::NotFound,
            "the host name resolves to no address",
        ));
        for address in addresses {
            outcome = with_connect_timeout(self.connect_to(address)).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    async fn connect_to(
        &self,
        address: SocketAddr,
    ) -> io::Result<CertificateBoundStream<TlsStream<TcpStream>>> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        socket2::SockRef::from(&socket).set_tcp_user_timeout(Some(STALL_TIMEOUT))?;

        let name = ServerName::try_from(self.dns_name.clone()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(self.client_config()?));
        let stream = connector.connect(name, socket).await.map_err(|error| {
            let mut text = format!("TLS handshake with {} failed: {error}", self.dns_name);
            if text.contains("invalid peer certificate") {
                let section = if self.node.is_some() {
                    "raft"
                } else {
                    "replication"
                };
                text =
                    format!("{text}; check {section}.certificate on that node and {section}.ca on this one");
            }
            io::Error::new(error.kind(), text)
        })?;

        let chain = stream
            .get_ref()
            .1
            .peer_certificates()
            .unwrap_or_default()
            .to_vec();
        self.check(&chain)?;
        Ok(CertificateBoundStream::new(stream, Arc::clone(&self.tls), chain))
    }

    fn client_config(&self) -> io::Result<ClientConfig> {
        self.tls
            .client_config(|issuer| self.issuer_spki_sha256.is_none_or(|pinned| pinned == *issuer))
            .map_err(io::Error::other)
    }

    /// Checks that the certificate's URI identifies the expected node and that the certificate is not
    /// revoked.
    fn check(&self, chain: &[CertificateDer<'_>]) -> io::Result<()> {
        let (region, node) = identity::node(&self.cluster, chain).map_err(io::Error::other)?;
        if region != self.region || self.node.is_some_and(|expected| expected != node) {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("the certificate names node {node} of region {region}"),
            ));
        }
        match self.tls.issuer_spki_sha256(chain) {
            Some(_) => Ok(()),
            None => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                IdentityError::Revoked,
            )),
        }
    }
}

async fn with_connect_timeout<T>(future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(CONNECT_TIMEOUT, future)
        .await
        .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the connection attempt timed out"))?
}

impl kms_raft::Dial for NodeDialler {
    fn channel(&self, node: kms_raft::NodeId, address: &str) -> Result<Channel, kms_raft::DialError> {
        self.channel_to(node, address).map_err(kms_raft::DialError)
    }
}

impl kms_replication::DialRegion for RegionDialler {
    fn channel(&self, peer: &PeerRegion, endpoint: &str) -> Result<Channel, kms_replication::DialError> {
        let authority = endpoint.strip_prefix("https://").unwrap_or(endpoint);
        self.channel_to(&peer.name, peer.issuing_ca_spki_sha256, authority)
            .map_err(kms_replication::DialError)
    }
}
