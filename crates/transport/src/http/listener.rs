//! Serves the HTTP connections of a listener, over TLS or plain TCP.

use super::connection::{Protocols, RequestHandler};
use crate::admission::{Arrival, Listener, Socket, count_refusals};
use futures_util::FutureExt;
use kms_platform::config::Limits;
use kms_platform::proxy_protocol::Balancers;
use kms_platform::tls::{CertificateBoundStream, ReloadingTls};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// An HTTP listener, with the settings that its connections share.
pub struct HttpServer<A> {
    name: &'static str,
    api: Arc<A>,
    tls: Option<Arc<ReloadingTls>>,
    protocols: Protocols,
    /// How long a new connection may send nothing.
    silence_max: Duration,
    balancers: Balancers,
}

impl<A: RequestHandler> HttpServer<A> {
    /// Creates a listener for `api`. It serves plain HTTP if `tls` is `None`.
    pub fn new(name: &'static str, api: A, tls: Option<Arc<ReloadingTls>>, limits: &Limits) -> Self {
        let silence_max = if tls.is_some() {
            limits.handshake()
        } else {
            limits.http_header()
        };
        Self {
            name,
            api: Arc::new(api),
            tls,
            protocols: Protocols::new(limits),
            silence_max,
            balancers: Balancers::default(),
        }
    }

    /// Requires a PROXY protocol header on connections from `balancers`.
    #[must_use]
    pub fn behind(self, balancers: Balancers) -> Self {
        Self { balancers, ..self }
    }

    /// Accepts connections until `stop` is cancelled, then waits for all of them to close.
    pub async fn serve(self, mut listener: Listener, stop: CancellationToken) {
        let listening = Arc::new(self);
        // Dropping this future drops the set, which aborts the connections.
        let mut connections = JoinSet::new();
        loop {
            let arrival = tokio::select! {
                arrival = listener.accept() => arrival,
                Some(_) = connections.join_next() => continue,
                () = stop.cancelled() => break,
            };
            connections.spawn(Arc::clone(&listening).admit(arrival, stop.child_token()));
        }

        // Serve the connections still in the accept queue, because closing the listener would reset them.
        while let Some(arrival) = listener.accept().now_or_never() {
            connections.spawn(Arc::clone(&listening).admit(arrival, stop.child_token()));
        }
        drop(listener);
        while connections.join_next().await.is_some() {}
    }

    /// Serves a new connection once it has a slot.
    async fn admit(self: Arc<Self>, arrival: Arrival, stop: CancellationToken) {
        let admitted = arrival.admit(&self.balancers, self.silence_max, &stop).await;
        if let Some((socket, address)) = admitted {
            // The box keeps the task small while the connection waits.
            Box::pin(self.serve_connection(socket, address, stop)).await;
        }
    }

    /// Performs the TLS handshake, if any, and serves the connection.
    async fn serve_connection(&self, socket: Socket, address: SocketAddr, stop: CancellationToken) {
        let ticket = socket.ticket();
        let api = Arc::clone(&self.api);
        let Some(tls) = &self.tls else {
            return self.protocols.serve((socket, address), api, ticket, stop).await;
        };

        let stream = match socket.accept_tls(tls.server_config()).await {
            Some(Ok(stream)) => stream,
            Some(Err(error)) => return self.report_failed_handshake(address, &error),
            None => return,
        };

        match stream.get_ref().1.peer_certificates().map(<[_]>::to_vec) {
            None => self.protocols.serve((stream, address), api, ticket, stop).await,
            Some(chain) => {
                let stream = CertificateBoundStream::new(stream, Arc::clone(tls), chain);
                self.protocols.serve((stream, address), api, ticket, stop).await;
            }
        }
    }

    /// Only a rejected client certificate is logged by default. Port scans and clients that give up cause the other
    /// failures.
    fn report_failed_handshake(&self, peer: SocketAddr, error: &std::io::Error) {
        count_refusals(self.name, "handshake", 1);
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

#[cfg(test)]
mod tests;
