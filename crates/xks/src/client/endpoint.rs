//! A proxy's address and TLS settings, and how a connection to it is opened.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use rustls::ClientConfig;
use rustls_pki_types::{CertificateDer, InvalidDnsNameError, ServerName};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::CallError;
use super::connection::Connection;
use super::error::printable;

/// How long the result of a DNS lookup is used.
const LOOKUP_LIFETIME: Duration = Duration::from_secs(10);

/// A proxy that the operator has permitted. Several clients can share it.
pub struct Endpoint {
    host: String,
    server_name: ServerName<'static>,
    address: String,
    tls: Mutex<Arc<ClientConfig>>,
    /// The latest lookup of `address`. The lock is held during a lookup, so that a hanging DNS server
    /// occupies at most one thread.
    lookup: Arc<tokio::sync::Mutex<Option<Lookup>>>,
    /// Counts connection attempts. Each starts at another of the host's addresses, because one address that
    /// drops packets uses up the whole call.
    attempts: AtomicUsize,
    certificate_expires_at: Mutex<Option<SystemTime>>,
}

struct Lookup {
    addresses: Vec<SocketAddr>,
    expires_at: Instant,
}

impl Endpoint {
    /// Describes a proxy that listens at `address` (`host:port`), and whose certificate names `host`.
    pub fn new(host: &str, address: &str, tls: ClientConfig) -> Result<Self, InvalidDnsNameError> {
        Ok(Self {
            host: host.to_owned(),
            server_name: ServerName::try_from(host.to_owned())?,
            address: address.to_owned(),
            tls: Mutex::new(Arc::new(tls)),
            lookup: Arc::default(),
            attempts: AtomicUsize::new(0),
            certificate_expires_at: Mutex::default(),
        })
    }

    /// The host in the proxy's URI.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The `host:port` to which connections are opened.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Replaces the trusted CAs and the client certificate for new connections.
    pub fn set_tls(&self, tls: ClientConfig) {
        *locked(&self.tls) = Arc::new(tls);
    }

    /// When the certificate of the latest successful handshake expires.
    pub fn certificate_expires_at(&self) -> Option<SystemTime> {
        *locked(&self.certificate_expires_at)
    }

    pub(super) async fn connect(&self, deadline: Instant) -> Result<Connection, CallError> {
        let socket = timeout_at(deadline, self.open_socket()).await;
        let socket = socket.unwrap_or_else(|_| Err("the lookup or the connection timed out".to_owned()));
        let socket = socket
            .map_err(|cause| CallError::Unreachable(printable(format!("{}: {cause}", self.address))))?;
        let connector = TlsConnector::from(Arc::clone(&locked(&self.tls)));
        let handshake = Box::pin(connector.connect(self.server_name.clone(), socket));
        let stream = timeout_at(deadline, handshake)
            .await
            .map_err(|_| CallError::Timeout)?;
        let stream = stream.map_err(|error| CallError::Tls(printable(error)))?;
        let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        *locked(&self.certificate_expires_at) = leaf.and_then(expiry);
        Connection::start(stream).await
    }

    async fn open_socket(&self) -> Result<TcpStream, String> {
        let addresses = self.resolve().await?;
        let first = self.attempts.fetch_add(1, Ordering::Relaxed) % addresses.len().max(1);
        let mut problem = "the host has no address".to_owned();
        for address in addresses.iter().cycle().skip(first).take(addresses.len()) {
            match TcpStream::connect(address)
                .await
                .and_then(|socket| socket.set_nodelay(true).map(|()| socket))
            {
                Ok(socket) => return Ok(socket),
                Err(error) => problem = error.to_string(),
            }
        }
        Err(problem)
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

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
