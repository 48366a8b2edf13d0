//! A connection's way from `accept` to a slot, and the socket that reports when the node waits for its client.

use super::registry::Evictable;
use super::{Admission, count_refusals};
use futures_util::FutureExt;
use kms_platform::proxy_protocol::{Balancers, HEADER_START_BYTES};
use socket2::SockRef;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How long a connection may wait for a slot. Its client can then try another node.
const QUEUE_TIME_MAX: Duration = Duration::from_secs(10);

/// How long a connection may still get a slot after its listener has stopped. Its request may be in transit.
const STOP_DELAY: Duration = Duration::from_secs(1);

/// A TCP stream that the listener can inspect and close without the connection's task, which may not run soon.
pub(super) struct SharedStream {
    stream: Mutex<Option<TcpStream>>,
    evicted: CancellationToken,
}

impl SharedStream {
    pub(super) fn new(stream: TcpStream) -> Self {
        Self {
            stream: Mutex::new(Some(stream)),
            evicted: CancellationToken::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<TcpStream>> {
        self.stream.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn close(&self) {
        *self.lock() = None;
    }

    fn poll<T>(
        &self,
        operation: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match self.lock().as_mut() {
            Some(stream) => operation(Pin::new(stream)),
            None => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
        }
    }
}

impl Evictable for Arc<SharedStream> {
    fn has_unread_bytes(&self) -> bool {
        // Ask the kernel, because a busy runtime learns of new bytes late. The socket does not block.
        self.lock().as_ref().is_some_and(|stream| {
            let peeked = SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]);
            peeked.is_ok_and(|bytes| bytes > 0)
        })
    }

    fn evict(&self) {
        self.close();
        self.evicted.cancel();
    }
}

/// A connection's place at its listener. Dropping it frees the place.
pub(crate) struct Ticket {
    pub(super) admission: Arc<Admission>,
    number: u64,
    stream: Arc<SharedStream>,
    slot: OnceLock<OwnedSemaphorePermit>,
    /// Whether the registry has kept the connection. Reads and requests then avoid the registry's lock.
    is_kept: AtomicBool,
}

impl Ticket {
    /// Resolves when the connection is evicted.
    pub(crate) async fn evicted(&self) {
        self.stream.evicted.cancelled().await;
    }

    /// Returns whether the connection can no longer be evicted.
    pub(crate) fn is_kept(&self) -> bool {
        self.is_kept.load(Ordering::Relaxed)
    }

    /// Protects a connection that its client certificate has authenticated.
    pub(crate) fn keep(&self) {
        self.admission.registry().keep(self.number);
        self.is_kept.store(true, Ordering::Relaxed);
    }

    /// Protects the connection while the handler works on what has arrived of a request.
    pub(crate) fn request_received(&self) {
        self.admission
            .registry()
            .request_received(self.number, Instant::now());
    }

    /// Ends that protection, because the handler needs more of the request's body.
    pub(crate) fn body_awaited(&self) {
        self.admission
            .registry()
            .body_awaited(self.number, Instant::now());
    }

    /// Records a response. Returns false if the server must then close the connection gracefully, so that the
    /// next caller gets its slot.
    pub(crate) fn answered(&self, is_authenticated: bool) -> bool {
        if self.is_kept() {
            return true;
        }

        let mut registry = self.admission.registry();
        if !is_authenticated {
            registry.answered_anonymously(self.number, Instant::now());
            return true;
        }

        let may_stay = registry.answered_caller(self.number);
        self.is_kept.store(may_stay, Ordering::Relaxed);
        may_stay
    }

    fn start_waiting(&self) {
        self.admission
            .registry()
            .start_waiting(self.number, Instant::now());
    }

    pub(super) fn stop_waiting(&self) {
        self.admission
            .registry()
            .stop_waiting(self.number, Instant::now());
    }

    /// Takes a slot, in the order of arrival. Returns `None` if none became free in time.
    async fn take_slot(&self) -> Option<()> {
        let slots = &self.admission.slots;
        let permit = match Arc::clone(slots).try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                self.admission.registry().enqueue(self.number);
                let Ok(Ok(permit)) = timeout(QUEUE_TIME_MAX, Arc::clone(slots).acquire_owned()).await else {
                    count_refusals(self.admission.name, "limit", 1);
                    return None;
                };
                permit
            }
        };

        self.admission.registry().open(self.number);
        self.slot.set(permit).ok()
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.admission.registry().close(self.number);
    }
}

/// An accepted connection that has no slot yet.
pub(crate) struct Arrival {
    socket: Socket,
    peer: SocketAddr,
}

impl Arrival {
    pub(super) fn new(
        admission: Arc<Admission>,
        number: u64,
        stream: Arc<SharedStream>,
        peer: SocketAddr,
    ) -> Self {
        let ticket = Arc::new(Ticket {
            admission,
            number,
            stream,
            slot: OnceLock::new(),
            is_kept: AtomicBool::new(false),
        });
        Self {
            socket: Socket { ticket },
            peer,
        }
    }

    /// Waits up to `silence_max` for the client's first byte, and then for a slot. Returns the socket and the
    /// client's address, or `None` if the connection is closed instead.
    pub(crate) async fn admit(
        mut self,
        balancers: &Balancers,
        silence_max: Duration,
        stop: &CancellationToken,
    ) -> Option<(Socket, SocketAddr)> {
        let ticket = self.socket.ticket();
        let address = tokio::select! {
            biased;
            () = ticket.evicted() => None,
            address = self.wait_for_slot(balancers, silence_max) => address,
            () = stop.cancelled().then(|()| sleep(STOP_DELAY)) => None,
        };
        Some((self.socket, address?))
    }

    async fn wait_for_slot(&mut self, balancers: &Balancers, silence_max: Duration) -> Option<SocketAddr> {
        let ticket = self.socket.ticket();
        let name = ticket.admission.name;
        let header_time = ticket.admission.handshake_time;

        // A balancer sends its header for a silent client too, so the header earns no slot.
        let address = balancers
            .client_address(name, &mut self.socket, self.peer, header_time)
            .await?;

        let mut start = [0; HEADER_START_BYTES];
        match timeout(silence_max, self.socket.peek(&mut start)).await {
            Ok(Ok(1..)) => {}
            // TCP health checks and port scans end in this way.
            Ok(_) => return None,
            Err(_) => {
                count_refusals(name, "silent", 1);
                return None;
            }
        }
        if !balancers.permits_start(name, &start, self.peer) {
            return None;
        }

        ticket.take_slot().await?;
        Some(address)
    }
}

/// The socket of an admitted connection. Dropping it closes the connection.
pub struct Socket {
    ticket: Arc<Ticket>,
}

impl Socket {
    pub(crate) fn ticket(&self) -> Arc<Ticket> {
        Arc::clone(&self.ticket)
    }

    /// Waits for bytes, and copies them without consuming them.
    async fn peek(&self, bytes: &mut [u8]) -> io::Result<usize> {
        let mut buffer = ReadBuf::new(bytes);
        poll_fn(|cx| {
            let peeked = self
                .ticket
                .stream
                .poll(|stream| stream.poll_peek(cx, &mut buffer));
            if peeked.is_pending() {
                self.ticket.start_waiting();
            }
            peeked
        })
        .await
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // The tasks of HTTP/2 streams may hold the ticket for longer.
        self.ticket.stream.close();
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let ticket = &self.ticket;
        if ticket.is_kept() {
            return ticket.stream.poll(|stream| stream.poll_read(cx, buffer));
        }

        // This comes first, or the listener could find the socket empty just after the read, and evict it.
        ticket.stop_waiting();
        let read = ticket.stream.poll(|stream| stream.poll_read(cx, buffer));
        if read.is_pending() {
            ticket.start_waiting();
        }
        read
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.ticket.stream.poll(|stream| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.ticket
            .stream
            .poll(|stream| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // A TCP stream has no buffer of its own.
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.ticket.stream.poll(|stream| stream.poll_shutdown(cx))
    }
}
