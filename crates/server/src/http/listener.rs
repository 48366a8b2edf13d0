//! Accepts the connections of AWS clients, over TLS or plain TCP, with limits on their number and duration.

use super::connection::{Protocols, RequestHandler};
use super::open_connections::OpenConnections;
use crate::config::Limits;
use crate::tls::ReloadingTls;
use futures_util::FutureExt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

const NAME: &str = "http";

/// How long to wait before accepting again after an error, such as running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// The listener for AWS clients, with the settings that its connections share.
pub(crate) struct AwsListener<A> {
    api: Arc<A>,
    tls: Option<Arc<ReloadingTls>>,
    protocols: Protocols,
    connections: Arc<OpenConnections>,
    handshake_time: Duration,
}

impl<A: RequestHandler> AwsListener<A> {
    /// Creates a listener for `api`. It serves plain HTTP if `tls` is `None`.
    pub(crate) fn new(api: A, tls: Option<Arc<ReloadingTls>>, limits: &Limits) -> Self {
        Self {
            api: Arc::new(api),
            tls,
            protocols: Protocols::new(limits),
            connections: OpenConnections::new(limits.connections_max),
            handshake_time: limits.handshake(),
        }
    }

    /// Accepts connections until `stop` is cancelled, then waits for all of them to close.
    pub(crate) async fn serve(self, listener: TcpListener, stop: CancellationToken) {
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
                    tracing::warn!(listener = NAME, %error, "cannot accept a connection");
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

    /// Performs the TLS handshake, if any, and serves the connection.
    async fn serve_connection(
        self: Arc<Self>,
        socket: TcpStream,
        address: SocketAddr,
        stop: CancellationToken,
    ) {
        let open = self.connections.register();
        // A failure here only costs latency.
        let _ = socket.set_nodelay(true);
        let api = Arc::clone(&self.api);
        let Some(tls) = &self.tls else {
            return self.protocols.serve((socket, address), api, open, stop).await;
        };
        let accepting = TlsAcceptor::from(tls.server_config()).accept(socket);
        let accepted = tokio::select! {
            accepted = tokio::time::timeout(self.handshake_time, accepting) => accepted,
            () = open.evicted() => return,
        };
        match accepted {
            Ok(Ok(stream)) => self.protocols.serve((stream, address), api, open, stop).await,
            _ => {
                count_rejected_connection("handshake");
                tracing::debug!(listener = NAME, peer = %address, "TLS handshake failed");
            }
        }
    }
}

/// Counts a connection that failed its handshake or was evicted.
pub(super) fn count_rejected_connection(reason: &'static str) {
    metrics::counter!("kms_connections_refused_total", "listener" => NAME, "reason" => reason).increment(1);
}

#[cfg(test)]
mod tests;
