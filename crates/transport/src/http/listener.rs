//! Accepts HTTP connections, over TLS or plain TCP, with limits on their number and duration.

use super::connection::{Protocols, RequestHandler};
use super::open_connections::OpenConnections;
use futures_util::FutureExt;
use kms_platform::config::Limits;
use kms_platform::proxy_protocol::Balancers;
use kms_platform::tls::{CertificateBoundStream, ReloadingTls};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// How long to wait before accepting again after an error, such as running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// An HTTP listener, with the settings that its connections share.
pub struct HttpServer<A> {
    name: &'static str,
    api: Arc<A>,
    tls: Option<Arc<ReloadingTls>>,
    protocols: Protocols,
    connections: Arc<OpenConnections>,
    handshake_time: Duration,
    balancers: Balancers,
}

impl<A: RequestHandler> HttpServer<A> {
    /// Creates a listener for `api`. It serves plain HTTP if `tls` is `None`.
    pub fn new(name: &'static str, api: A, tls: Option<Arc<ReloadingTls>>, limits: &Limits) -> Self {
        Self {
            name,
            api: Arc::new(api),
            tls,
            protocols: Protocols::new(limits),
            connections: OpenConnections::new(name, limits.connections_max),
            handshake_time: limits.handshake(),
            balancers: Balancers::default(),
        }
    }

    /// Requires a PROXY protocol header on connections from `balancers`.
    #[must_use]
    pub fn behind(self, balancers: Balancers) -> Self {
        Self { balancers, ..self }
    }

    /// Accepts connections until `stop` is cancelled, then waits for all of them to close.
    pub async fn serve(self, listener: TcpListener, stop: CancellationToken) {
        let listening = Arc::new(self);
        // Dropping this future drops the set, which aborts the connections.
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                Some(_) = connections.join_next() => continue,
                () = stop.cancelled() => break,
            };
            match accepted {
                Ok((socket, address)) => {
                    connections.spawn(Arc::clone(&listening).serve_connection(
                        socket,
                        address,
                        stop.child_token(),
                    ));
                }
                Err(error) => {
                    tracing::warn!(listener = listening.name, %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
        // Serve the connections still in the accept queue, because closing the listener would reset them.
        while let Some(Ok((socket, address))) = listener.accept().now_or_never() {
            connections.spawn(Arc::clone(&listening).serve_connection(socket, address, stop.child_token()));
        }
        drop(listener);
        while connections.join_next().await.is_some() {}
    }

    /// Determines the client's address, performs the TLS handshake, if any, and serves the connection.
    async fn serve_connection(
        self: Arc<Self>,
        mut socket: TcpStream,
        peer: SocketAddr,
        stop: CancellationToken,
    ) {
        let open = self.connections.register();
        // A failure here only costs latency.
        let _ = socket.set_nodelay(true);

        let address = tokio::select! {
            address = self.balancers.client_address(self.name, &mut socket, peer, self.handshake_time) => address,
            () = open.evicted() => None,
        };
        let Some(address) = address else {
            return;
        };

        let api = Arc::clone(&self.api);
        let Some(tls) = &self.tls else {
            return self.protocols.serve((socket, address), api, open, stop).await;
        };

        let accepting = TlsAcceptor::from(tls.server_config()).accept(socket);
        let accepted = tokio::select! {
            accepted = tokio::time::timeout(self.handshake_time, accepting) => accepted,
            () = open.evicted() => return,
        };
        let stream = match accepted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(stream) => stream,
            Err(error) => return self.report_failed_handshake(address, &error),
        };

        match stream.get_ref().1.peer_certificates().map(<[_]>::to_vec) {
            None => self.protocols.serve((stream, address), api, open, stop).await,
            Some(chain) => {
                let stream = CertificateBoundStream::new(stream, Arc::clone(tls), chain);
                self.protocols.serve((stream, address), api, open, stop).await;
            }
        }
    }

    /// Only a rejected client certificate is logged by default. Port scans and TCP health checks cause the other
    /// failures.
    fn report_failed_handshake(&self, peer: SocketAddr, error: &std::io::Error) {
        count_rejected_connection(self.name, "handshake");
        match error
            .get_ref()
            .and_then(|cause| cause.downcast_ref::<rustls::Error>())
        {
            Some(
                reason @ (rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented),
            ) => {
                tracing::info!(listener = self.name, %peer, %reason, "connection rejected");
            }
            _ => tracing::debug!(listener = self.name, %peer, %error, "TLS handshake failed"),
        }
    }
}

/// Counts a connection that failed its handshake or was evicted.
pub(super) fn count_rejected_connection(listener: &'static str, reason: &'static str) {
    metrics::counter!("kms_connections_refused_total", "listener" => listener, "reason" => reason)
        .increment(1);
}

#[cfg(test)]
mod tests;
