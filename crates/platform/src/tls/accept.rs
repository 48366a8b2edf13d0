//! Authenticates the peer of an inbound TLS connection by its certificate.

use super::coalesce::CoalescingStream;
use super::lifetime::CertificateBoundStream;
use super::reject::{CONCURRENT_REJECTIONS_MAX, serve_rejection};
use super::reload::ReloadingTls;
use crate::identity::IdentityError;
use rustls_pki_types::CertificateDer;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio_rustls::server::TlsStream;

/// Determines a peer's identity from its verified chain and address, or returns the reason for rejecting it.
pub type Identify<I> =
    Arc<dyn Fn(&ReloadingTls, &[CertificateDer<'_>], SocketAddr) -> Result<I, IdentityError> + Send + Sync>;

/// An authenticated connection over a socket of type `S`.
pub struct Connection<I, S> {
    /// The decrypted stream, prepared for HTTP/2.
    pub stream: CoalescingStream<CertificateBoundStream<TlsStream<S>>>,
    /// The peer's identity.
    pub identity: I,
}

impl<I, S: AsyncRead + AsyncWrite + Unpin> Connection<I, S> {
    /// Splits the connection for a protocol other than HTTP/2.
    pub fn into_parts(self) -> (CertificateBoundStream<TlsStream<S>>, I) {
        (self.stream.into_inner(), self.identity)
    }
}

/// Authenticates the peers of one listener.
pub struct PeerAuthenticator<I> {
    listener: &'static str,
    tls: Arc<ReloadingTls>,
    identify: Identify<I>,
    rejections: Arc<Semaphore>,
}

impl<I> PeerAuthenticator<I> {
    /// Creates an authenticator for the listener with this name.
    pub fn new(listener: &'static str, tls: Arc<ReloadingTls>, identify: Identify<I>) -> Self {
        Self {
            listener,
            tls,
            identify,
            rejections: Arc::new(Semaphore::new(CONCURRENT_REJECTIONS_MAX)),
        }
    }

    /// Identifies the peer at `address`, whose handshake is complete.
    ///
    /// # Errors
    /// Returns the reason for rejecting the peer. A gRPC client receives it too.
    pub fn authenticate<S>(
        &self,
        stream: TlsStream<S>,
        address: SocketAddr,
    ) -> Result<Connection<I, S>, String>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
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
                let speaks_http = !self.tls.server_config().alpn_protocols.is_empty();
                if speaks_http && let Ok(permit) = Arc::clone(&self.rejections).try_acquire_owned() {
                    tokio::spawn(serve_rejection(stream, reason.clone(), permit));
                }
                return Err(reason);
            }
        };

        if self.listener == "admin" {
            self.tls.remember_peer(&chain);
        }
        let stream = CertificateBoundStream::new(stream, Arc::clone(&self.tls), chain);
        Ok(Connection {
            stream: CoalescingStream::new(stream),
            identity,
        })
    }
}
