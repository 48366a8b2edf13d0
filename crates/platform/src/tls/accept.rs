//! Accepts TLS connections, limits their number and handshake time, and authenticates their certificates.

use super::coalesce::CoalescingStream;
use super::lifetime::CertificateBoundStream;
use super::reject::{CONCURRENT_REJECTIONS_MAX, serve_rejection};
use super::reload::ReloadingTls;
use crate::config::Limits;
use crate::identity::IdentityError;
use crate::proxy_protocol::Balancers;
use rustls_pki_types::CertificateDer;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The maximum number of accepted connections waiting for the gRPC server.
const ADMITTED_QUEUE_MAX: usize = 64;

/// The pause after `accept` fails, for example because no file descriptor is available.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Determines a peer's identity from its verified chain and address, or returns the reason for rejecting it.
pub type Identify<I> =
    Arc<dyn Fn(&ReloadingTls, &[CertificateDer<'_>], SocketAddr) -> Result<I, IdentityError> + Send + Sync>;

/// An authenticated connection.
pub struct Connection<I> {
    /// The decrypted stream, prepared for HTTP/2.
    pub stream: CoalescingStream<CertificateBoundStream<TlsStream<TcpStream>>>,
    /// The peer's identity.
    pub identity: I,
    /// Counts against the listener's connection limit until it is dropped.
    pub permit: OwnedSemaphorePermit,
}

impl<I> Connection<I> {
    /// Splits the connection for a protocol other than HTTP/2. It counts against the limit until the permit is dropped.
    pub fn into_parts(
        self,
    ) -> (
        impl AsyncRead + AsyncWrite + Unpin + Send,
        I,
        OwnedSemaphorePermit,
    ) {
        (self.stream.into_inner(), self.identity, self.permit)
    }
}

/// The settings and limits of one listener's accept loop.
struct Acceptor<I> {
    name: &'static str,
    tls: Arc<ReloadingTls>,
    identify: Identify<I>,
    connections: Arc<Semaphore>,
    handshakes: Arc<Semaphore>,
    rejections: Arc<Semaphore>,
    handshake_time: Duration,
    balancers: Balancers,
    admitted: mpsc::Sender<Connection<I>>,
}

/// Returns the authenticated connections of `listener`. Dropping the receiver stops the accept loop.
pub fn incoming<I>(
    name: &'static str,
    listener: TcpListener,
    tls: Arc<ReloadingTls>,
    identify: Identify<I>,
    limits: &Limits,
    balancers: Balancers,
) -> mpsc::Receiver<Connection<I>>
where
    I: Clone + Send + Sync + 'static,
{
    let (admitted, receiver) = mpsc::channel(ADMITTED_QUEUE_MAX);
    let acceptor = Arc::new(Acceptor {
        name,
        tls,
        identify,
        connections: Arc::new(Semaphore::new(limits.connections_max)),
        handshakes: Arc::new(Semaphore::new(limits.handshakes_max)),
        rejections: Arc::new(Semaphore::new(CONCURRENT_REJECTIONS_MAX)),
        handshake_time: limits.handshake(),
        balancers,
        admitted,
    });
    tokio::spawn(acceptor.accept_all(listener));
    receiver
}

impl<I: Clone + Send + Sync + 'static> Acceptor<I> {
    async fn accept_all(self: Arc<Self>, listener: TcpListener) {
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.admitted.closed() => return,
            };
            match accepted {
                Ok((socket, address)) => self.start_handshake(socket, address),
                Err(error) => {
                    tracing::warn!(listener = self.name, %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    /// Starts a handshake, or closes the socket immediately if the connection or handshake limit is reached.
    fn start_handshake(self: &Arc<Self>, mut socket: TcpStream, peer: SocketAddr) {
        let permit = Arc::clone(&self.connections).try_acquire_owned();
        let handshake = Arc::clone(&self.handshakes).try_acquire_owned();
        let (Ok(permit), Ok(handshake)) = (permit, handshake) else {
            metrics::counter!("kms_connections_refused_total", "listener" => self.name, "reason" => "limit")
                .increment(1);
            return;
        };

        let acceptor = Arc::clone(self);
        tokio::spawn(async move {
            let address = acceptor
                .balancers
                .client_address(acceptor.name, &mut socket, peer, acceptor.handshake_time)
                .await;
            let Some(address) = address else {
                return;
            };

            match acceptor.admit(socket, address, permit).await {
                Ok(connection) => {
                    drop(handshake);
                    // Sending fails only at shutdown, which closes the connection.
                    let _ = acceptor.admitted.send(connection).await;
                }
                Err(reason) => {
                    metrics::counter!("kms_connections_refused_total", "listener" => acceptor.name, "reason" => "identity")
                        .increment(1);
                    tracing::info!(listener = acceptor.name, peer = %address, %reason, "connection rejected");
                }
            }
        });
    }

    async fn admit(
        &self,
        socket: TcpStream,
        address: SocketAddr,
        permit: OwnedSemaphorePermit,
    ) -> Result<Connection<I>, String> {
        socket.set_nodelay(true).map_err(|e| e.to_string())?;
        let acceptor = TlsAcceptor::from(self.tls.server_config());
        let stream = tokio::time::timeout(self.handshake_time, acceptor.accept(socket))
            .await
            .map_err(|_| "the TLS handshake timed out".to_owned())?
            .map_err(|e| e.to_string())?;

        let chain = stream
            .get_ref()
            .1
            .peer_certificates()
            .unwrap_or_default()
            .to_vec();
        let identified = if self.tls.accepts(&chain) {
            (self.identify)(&self.tls, &chain, address)
        } else {
            Err(IdentityError::Revoked)
        };
        let identity = match identified {
            Ok(identity) => identity,
            Err(reason) => {
                let reason = reason.to_string();
                let speaks_http = !acceptor.config().alpn_protocols.is_empty();
                if speaks_http && let Ok(permit) = Arc::clone(&self.rejections).try_acquire_owned() {
                    tokio::spawn(serve_rejection(stream, reason.clone(), permit));
                }
                return Err(reason);
            }
        };

        if self.name == "admin" {
            self.tls.remember_peer(&chain);
        }
        let stream = CertificateBoundStream::new(stream, Arc::clone(&self.tls), chain);
        Ok(Connection {
            stream: CoalescingStream::new(stream),
            identity,
            permit,
        })
    }
}
