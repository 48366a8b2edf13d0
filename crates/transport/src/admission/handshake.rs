//! Runs TLS handshakes in turns.
//!
//! The runtime runs its tasks in order. If thousands of handshakes were ready at once, a heartbeat or a call would
//! wait seconds behind them. A handshake therefore needs one of `limits.handshakes_max` turns for each step that
//! it computes. It holds no turn while it waits for its client, so stalled clients cannot use them up.

use super::socket::{Socket, Ticket};
use rustls::ServerConfig;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

impl Socket {
    /// Performs the server's side of a TLS handshake. Returns `None` if the connection is evicted meanwhile.
    pub(crate) async fn accept_tls(self, config: Arc<ServerConfig>) -> Option<io::Result<TlsStream<Self>>> {
        let ticket = self.ticket();
        let handshake = Box::pin(TlsAcceptor::from(config).accept(self));
        tokio::select! {
            biased;
            () = ticket.evicted() => None,
            result = run_in_turns(&ticket, handshake) => Some(result),
        }
    }
}

/// Polls `handshake` once in each turn. Only the time between the turns counts towards its time limit.
async fn run_in_turns<T>(
    ticket: &Ticket,
    mut handshake: Pin<Box<impl Future<Output = io::Result<T>>>>,
) -> io::Result<T> {
    let mut time_left = ticket.admission.handshake_time;
    loop {
        let turn = ticket.admission.handshake_turns.acquire().await;
        // Go to the end of the runtime's queue with the turn. A turn that was taken and returned in one poll
        // would always be free for the next handshake, and limit nothing.
        tokio::task::yield_now().await;
        let step = poll_fn(|cx| Poll::Ready(handshake.as_mut().poll(cx))).await;
        drop(turn);

        if let Poll::Ready(result) = step {
            return result;
        }
        if time_left.is_zero() {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the TLS handshake timed out",
            ));
        }

        // After a timeout, one more step reads what has arrived in the meantime.
        let waiting_since = Instant::now();
        let _ = timeout(time_left, next_wake()).await;
        time_left = time_left.saturating_sub(waiting_since.elapsed());
        ticket.stop_waiting();
    }
}

/// Resolves when the task is next woken, which the socket does when it is ready.
async fn next_wake() {
    let mut was_polled = false;
    poll_fn(|_| {
        if was_polled {
            return Poll::Ready(());
        }
        was_polled = true;
        Poll::Pending
    })
    .await;
}
