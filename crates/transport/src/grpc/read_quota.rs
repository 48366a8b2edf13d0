//! Limits how much a connection reads before its new calls are accepted.
//!
//! The HTTP/2 library reads all available input before it accepts a stream, and closes the connection if too
//! many streams were reset by then. After a pause of the node or the network, that input can hold any number
//! of calls that have expired in the meantime. Reading it in portions keeps both their number and their
//! memory within a limit, so the connection's other calls survive.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A poll of the connection starts no further read after this many bytes.
const POLL_BYTES_MAX: usize = 32 << 10;

/// The most streams that may be reset before they are accepted. Opening and resetting one takes at least 25
/// bytes, so one poll stays well below this number, even though its last read can exceed the quota.
pub(super) const PENDING_RESETS_MAX: usize = POLL_BYTES_MAX / 8;

/// The number of bytes that the current poll of a connection has read.
#[derive(Default)]
pub(super) struct ReadQuota(Arc<AtomicUsize>);

impl ReadQuota {
    /// Subjects the reads from `stream` to the quota.
    pub(super) fn limit<S>(&self, stream: S) -> LimitedStream<S> {
        LimitedStream {
            stream,
            read_bytes: Arc::clone(&self.0),
        }
    }

    /// Runs `connection` with a fresh quota for each poll.
    pub(super) async fn renew_for<T>(self, connection: impl Future<Output = T>) -> T {
        let mut connection = pin!(connection);
        poll_fn(|cx| {
            self.0.store(0, Ordering::Relaxed);
            connection.as_mut().poll(cx)
        })
        .await
    }
}

/// A stream that postpones reads to the next poll once its [`ReadQuota`] is used up.
pub(super) struct LimitedStream<S> {
    stream: S,
    read_bytes: Arc<AtomicUsize>,
}

impl<S: AsyncRead + Unpin> AsyncRead for LimitedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let earlier = self.read_bytes.load(Ordering::Relaxed);
        if earlier >= POLL_BYTES_MAX {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let free = buffer.remaining();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        let read = free - buffer.remaining();
        self.read_bytes.store(earlier + read, Ordering::Relaxed);
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LimitedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
