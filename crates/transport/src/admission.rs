//! Decides which connections a listener serves. Every server takes its connections from a [`Listener`].
//!
//! Anyone can connect, so a client must not be able to keep callers out by saying nothing. But when a site
//! fails, thousands of valid callers also connect at once, and none of them has been authenticated yet. The rule
//! that tells them apart is: **a connection is evicted only if another one needs its place, and only while the
//! node is waiting for its client.** Bytes that the node has not read yet, and time that the node spends on
//! other work, never count against a client. An authenticated connection is never evicted.
//!
//! 1. The listener accepts at once, even if it is full. A full queue in the kernel would fail a balancer's
//!    health check, and the balancer would then close all of the node's connections.
//! 2. A connection is *silent* until its client sends a byte. It needs only a file descriptor, and gives that
//!    up to a newer connection if the listener has no other.
//! 3. It then takes a *slot*, which stands for the memory of TLS and HTTP, or queues for one.
//! 4. Until it is authenticated, its client may keep the node waiting for [`Capacity::grace`] in total. After
//!    that, it loses its slot to a connection that needs one. Once a request has been answered without
//!    authentication, all further time counts as waiting.
//! 5. TLS handshakes take turns, so that heartbeats and calls do not wait behind all of them.

mod descriptor;
mod handshake;
mod registry;
mod socket;
#[cfg(test)]
mod tests;

use descriptor::with_high_descriptor;
use kms_platform::config::Limits;
use registry::Registry;
use socket::SharedStream;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{Instant, Interval, MissedTickBehavior};

pub use socket::Socket;
pub(crate) use socket::{Arrival, Ticket};

/// The requested length of the kernel's queue of new connections. Linux reduces it to `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;

/// The default of [`Capacity::grace`]: two round trips between continents, and a retransmission.
const GRACE: Duration = Duration::from_secs(2);

/// How often a listener with queued connections looks for clients that have used up their grace.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// How long to wait before accepting again after an error, such as running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// How many connections a listener holds. It needs a file descriptor for each slot and each waiting connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    /// The number of connections that are served at a time.
    pub slots: usize,
    /// The number of further connections, which are silent or queued for a slot.
    pub waiting: usize,
    /// How long an unauthenticated client may keep the node waiting before it can lose its slot. It is
    /// shorter while the listener is full. With zero, a full listener never refuses a new connection, and evicts
    /// the oldest request in progress if it must.
    pub grace: Duration,
}

impl Capacity {
    /// Returns a capacity with the default grace.
    pub const fn new(slots: usize, waiting: usize) -> Self {
        Self {
            slots,
            waiting,
            grace: GRACE,
        }
    }
}

/// A listening socket, and the limits on its connections.
pub struct Listener {
    tcp: TcpListener,
    admission: Arc<Admission>,
    sweeps: Interval,
}

/// What the connections of one listener share.
struct Admission {
    name: &'static str,
    registry: Mutex<Registry<Arc<SharedStream>>>,
    slots: Arc<Semaphore>,
    handshake_turns: Semaphore,
    handshake_time: Duration,
}

impl Listener {
    /// Listens at `address`. `name` identifies the listener in logs and metrics.
    ///
    /// # Errors
    /// Fails if the address cannot be bound.
    pub fn bind(
        name: &'static str,
        address: SocketAddr,
        capacity: Capacity,
        limits: &Limits,
    ) -> io::Result<Self> {
        let socket = with_high_descriptor(match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        });
        // A restarted node must not have to wait until its old connections have left TIME_WAIT.
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let tcp = socket.listen(BACKLOG)?;

        let mut sweeps = tokio::time::interval(SWEEP_INTERVAL);
        sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let admission = Arc::new(Admission {
            name,
            registry: Mutex::new(Registry::new(capacity)),
            slots: Arc::new(Semaphore::new(capacity.slots)),
            handshake_turns: Semaphore::new(limits.handshakes_max),
            handshake_time: limits.handshake(),
        });
        Ok(Self {
            tcp,
            admission,
            sweeps,
        })
    }

    /// Returns the bound address.
    ///
    /// # Errors
    /// Fails if the system cannot report it.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }

    pub(crate) fn name(&self) -> &'static str {
        self.admission.name
    }

    /// Returns the next connection for which the listener has room. Cancelling this loses no connection.
    pub(crate) async fn accept(&mut self) -> Arrival {
        loop {
            let is_crowded = self.admission.registry().is_crowded();
            let accepted = tokio::select! {
                accepted = self.tcp.accept() => accepted,
                _ = self.sweeps.tick(), if is_crowded => {
                    self.admission.sweep();
                    continue;
                }
            };

            match accepted {
                Ok((stream, peer)) => {
                    if let Some(arrival) = self.admission.register(stream, peer) {
                        return arrival;
                    }
                }
                Err(error) => {
                    tracing::warn!(listener = self.name(), %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }
}

impl Admission {
    fn registry(&self) -> MutexGuard<'_, Registry<Arc<SharedStream>>> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a new connection, or closes it if no other can make room.
    fn register(self: &Arc<Self>, stream: TcpStream, peer: SocketAddr) -> Option<Arrival> {
        // A failure here only costs latency.
        let _ = stream.set_nodelay(true);
        let stream = Arc::new(SharedStream::new(stream));

        let mut registry = self.registry();
        let was_full = registry.is_full();
        let number = registry.register(Arc::clone(&stream), Instant::now());
        drop(registry);

        if was_full {
            // Either this connection or an evicted one is closed.
            count_refusals(self.name, "limit", 1);
        }
        Some(Arrival::new(Arc::clone(self), number?, stream, peer))
    }

    /// Frees slots for the queued connections.
    fn sweep(&self) {
        let mut registry = self.registry();
        let evicted = registry.evict_for_queue(Instant::now());
        let lacks_slots = registry.queued() > evicted;
        drop(registry);

        if evicted > 0 {
            count_refusals(self.name, "limit", evicted as u64);
        }
        if lacks_slots {
            tracing::warn!(
                listener = self.name,
                "new connections must wait, because the listener has reached limits.connections_max"
            );
        }
    }
}

/// Counts connections that were rejected or evicted.
pub(crate) fn count_refusals(listener: &'static str, reason: &'static str, count: u64) {
    metrics::counter!("kms_connections_refused_total", "listener" => listener, "reason" => reason)
        .increment(count);
}
