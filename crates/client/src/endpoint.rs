//! A server's address and TLS settings, and how a connection to it is opened.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use http::Uri;
use rustls::ClientConfig;
use rustls_pki_types::{CertificateDer, InvalidDnsNameError, ServerName};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::connection::Connection;
use crate::{Error, HttpError, Result, locked};

/// How long one of the host's addresses may take to accept a connection before the next one is tried too.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// How long the result of a DNS lookup is used.
const LOOKUP_LIFETIME: Duration = Duration::from_secs(10);

/// A server, and how to connect to it. Several clients can share it.
pub struct Endpoint {
    host: String,
    address: String,
    is_allowed: fn(&SocketAddr) -> bool,
    /// `None` selects plain HTTP.
    tls: Mutex<Option<Arc<ClientConfig>>>,
    /// The latest lookup of `address`. The lock is held during a lookup, so that a hanging DNS server
    /// occupies at most one thread.
    lookup: Arc<tokio::sync::Mutex<Option<Lookup>>>,
    /// Counts connection attempts. Each starts at another of the host's addresses, because one address that
    /// drops packets can use up a short deadline.
    attempts: AtomicUsize,
    certificate_expires_at: Mutex<Option<SystemTime>>,
}

struct Lookup {
    addresses: Vec<SocketAddr>,
    expires_at: Instant,
}

impl Endpoint {
    /// Describes a server that listens at `address` (`host:port`), and whose certificate names `host`.
    pub fn new(host: &str, address: &str, tls: ClientConfig) -> Result<Self, InvalidDnsNameError> {
        ServerName::try_from(host)?;
        Ok(Self::from_parts(host, address, Some(tls)))
    }

    /// Describes the server of a URL. It calls `tls` unless the URL begins with `http://`.
    pub fn from_url(url: &Uri, tls: impl FnOnce() -> Result<ClientConfig>) -> Result<Self> {
        let host = url
            .host()
            .ok_or_else(|| Error::Invalid(format!("{url} has no host")))?;
        let tls = match url.scheme_str() {
            Some("http") => None,
            _ => Some(tls()?),
        };
        let port = url.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
        let address = format!("{host}:{port}");
        Ok(Self::from_parts(host.trim_matches(['[', ']']), &address, tls))
    }

    fn from_parts(host: &str, address: &str, tls: Option<ClientConfig>) -> Self {
        Self {
            host: host.to_owned(),
            address: address.to_owned(),
            is_allowed: |_| true,
            tls: Mutex::new(tls.map(Arc::new)),
            lookup: Arc::default(),
            attempts: AtomicUsize::new(0),
            certificate_expires_at: Mutex::default(),
        }
    }

    /// Restricts connections to the addresses that `is_allowed` accepts. It is applied after the DNS lookup.
    pub fn with_address_guard(self, is_allowed: fn(&SocketAddr) -> bool) -> Self {
        Self { is_allowed, ..self }
    }

    /// The host in the server's URI.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The `host:port` to which connections are opened.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Replaces the trusted CAs and the client certificate for new connections.
    pub fn set_tls(&self, tls: ClientConfig) {
        *locked(&self.tls) = Some(Arc::new(tls));
    }

    /// When the certificate of the latest successful handshake expires.
    pub fn certificate_expires_at(&self) -> Option<SystemTime> {
        *locked(&self.certificate_expires_at)
    }

    /// Opens a connection, completes any TLS handshake, and closes it without a request.
    pub async fn check(&self, deadline: Instant) -> Result<(), HttpError> {
        Box::pin(self.connect(deadline)).await.map(drop)
    }

    pub(crate) async fn connect(&self, deadline: Instant) -> Result<Connection, HttpError> {
        let socket = timeout_at(deadline, self.open_socket())
            .await
            .map_err(|_| HttpError::ConnectTimeout)?
            .map_err(HttpError::Unreachable)?;
        let tls = locked(&self.tls).clone();
        let Some(tls) = tls else {
            return Connection::start(socket).await;
        };
        let name =
            ServerName::try_from(self.host.clone()).map_err(|error| HttpError::Tls(error.to_string()))?;
        let handshake = Box::pin(TlsConnector::from(tls).connect(name, socket));
        let stream = timeout_at(deadline, handshake)
            .await
            .map_err(|_| HttpError::Timeout)?
            .map_err(|error| HttpError::Tls(error.to_string()))?;
        let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        *locked(&self.certificate_expires_at) = leaf.and_then(expiry);
        Connection::start(Box::new(stream)).await
    }

    /// Connects to the first of the host's addresses that responds.
    async fn open_socket(&self) -> Result<TcpStream, String> {
        let mut addresses = VecDeque::from(self.resolve().await?);
        addresses.retain(self.is_allowed);
        let first = self.attempts.fetch_add(1, Ordering::Relaxed) % addresses.len().max(1);
        addresses.rotate_left(first);

        let mut pending = JoinSet::new();
        let mut problem = "the host has no address that may be contacted".to_owned();
        loop {
            if let Some(address) = addresses.pop_front() {
                pending.spawn(TcpStream::connect(address));
            }
            let attempt = match timeout(NEXT_ADDRESS_AFTER, pending.join_next()).await {
                Ok(Some(joined)) => joined.map_err(|error| error.to_string())?,
                Ok(None) => return Err(problem),
                Err(_) => continue,
            };
            match attempt.and_then(|socket| socket.set_nodelay(true).map(|()| socket)) {
                Ok(socket) => return Ok(socket),
                Err(error) => problem = error.to_string(),
            }
        }
    }

    async fn resolve(&self) -> Result<Vec<SocketAddr>, String> {
        if let Ok(address) = self.address.parse() {
            return Ok(vec![address]);
        }
        let mut latest = Arc::clone(&self.lookup).lock_owned().await;
        if let Some(lookup) = latest
            .as_ref()
            .filter(|lookup| Instant::now() < lookup.expires_at)
        {
            return Ok(lookup.addresses.clone());
        }
        // The task outlives a call that times out, so the next call profits from a slow lookup.
        let address = self.address.clone();
        let task = tokio::spawn(async move {
            let addresses: Vec<_> = lookup_host(address)
                .await
                .map_err(|error| error.to_string())?
                .collect();
            *latest = Some(Lookup {
                addresses: addresses.clone(),
                expires_at: Instant::now() + LOOKUP_LIFETIME,
            });
            Ok(addresses)
        });
        task.await.unwrap_or_else(|error| Err(error.to_string()))
    }
}

fn expiry(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let seconds = u64::try_from(certificate.validity().not_after.timestamp()).ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}
