//! Discards a client's remaining input before its connection is closed (RFC 9112, section 9.6).
//!
//! The server rejects some requests before it has read their bodies. Closing a socket with unread input resets
//! the connection, so a client that is still writing would see a broken pipe instead of the response.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

const DISCARDED_BYTES_MAX: usize = 16 << 20;
const LINGER_MAX: Duration = Duration::from_secs(5);

/// A stream whose shutdown completes when the client has closed its side too, or has exceeded a limit.
pub(super) struct Lingering<S> {
    stream: S,
    /// A node that is stopping does not wait for its idle clients.
    stop: CancellationToken,
    /// Set once the sending side has been shut down.
    deadline: Option<Pin<Box<Sleep>>>,
    discarded_bytes: usize,
}

impl<S> Lingering<S> {
    pub(super) fn new(stream: S, stop: CancellationToken) -> Self {
        Self {
            stream,
            stop,
            deadline: None,
            discarded_bytes: 0,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Lingering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Lingering<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.deadline.is_none() {
            ready!(Pin::new(&mut this.stream).poll_shutdown(cx))?;
        }
        let deadline = this.deadline.get_or_insert_with(|| Box::pin(sleep(LINGER_MAX)));
        // A rejected body may hold a plaintext.
        let mut scratch = Zeroizing::new([0; 4 << 10]);
        while this.discarded_bytes < DISCARDED_BYTES_MAX
            && !this.stop.is_cancelled()
            && deadline.as_mut().poll(cx).is_pending()
        {
            let mut buffer = ReadBuf::new(&mut *scratch);
            let read = ready!(Pin::new(&mut this.stream).poll_read(cx, &mut buffer));
            if read.is_err() || buffer.filled().is_empty() {
                break;
            }
            this.discarded_bytes += buffer.filled().len();
        }
        Poll::Ready(Ok(()))
    }
}
