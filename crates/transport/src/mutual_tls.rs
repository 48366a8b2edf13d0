//! Accepts connections that a client certificate authenticates, for the gRPC and KMIP servers.

use crate::admission::{Arrival, Listener, Socket, count_refusals};
use kms_platform::config::Limits;
use kms_platform::proxy_protocol::Balancers;
use kms_platform::tls::{Connection, Identify, PeerAuthenticator, ReloadingTls};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The maximum number of authenticated connections that wait for their server.
const ADMITTED_QUEUE_MAX: usize = 64;

/// The settings of one listener's accept loop.
struct Acceptor<I> {
    name: &'static str,
    tls: Arc<ReloadingTls>,
    authenticator: PeerAuthenticator<I>,
    handshake_time: Duration,
    balancers: Balancers,
    admitted: mpsc::Sender<Connection<I, Socket>>,
    stop: CancellationToken,
}

/// Returns the authenticated connections of `listener`. Dropping the receiver stops the accept loop.
pub fn incoming<I: Send + Sync + 'static>(
    listener: Listener,
    tls: Arc<ReloadingTls>,
    identify: Identify<I>,
    limits: &Limits,
    balancers: Balancers,
) -> mpsc::Receiver<Connection<I, Socket>> {
    let (admitted, receiver) = mpsc::channel(ADMITTED_QUEUE_MAX);
    let acceptor = Arc::new(Acceptor {
        name: listener.name(),
        authenticator: PeerAuthenticator::new(listener.name(), Arc::clone(&tls), identify),
        tls,
        handshake_time: limits.handshake(),
        balancers,
        admitted,
        stop: CancellationToken::new(),
    });
    tokio::spawn(acceptor.accept_all(listener));
    receiver
}

impl<I: Send + Sync + 'static> Acceptor<I> {
    async fn accept_all(self: Arc<Self>, mut listener: Listener) {
        loop {
            let arrival = tokio::select! {
                arrival = listener.accept() => arrival,
                () = self.admitted.closed() => break,
            };
            tokio::spawn(Arc::clone(&self).authenticate(arrival));
        }
        self.stop.cancel();
    }

    async fn authenticate(self: Arc<Self>, arrival: Arrival) {
        let admitted = arrival
            .admit(&self.balancers, self.handshake_time, &self.stop)
            .await;
        let Some((socket, address)) = admitted else {
            return;
        };

        let ticket = socket.ticket();
        let authenticated = match socket.accept_tls(self.tls.server_config()).await {
            Some(Ok(stream)) => self.authenticator.authenticate(stream, address),
            Some(Err(error)) => Err(error.to_string()),
            None => return,
        };

        match authenticated {
            Ok(connection) => {
                ticket.keep();
                // Sending fails only at shutdown, which closes the connection.
                let _ = self.admitted.send(connection).await;
            }
            Err(reason) => {
                count_refusals(self.name, "identity", 1);
                tracing::info!(listener = self.name, peer = %address, %reason, "connection rejected");
            }
        }
    }
}
