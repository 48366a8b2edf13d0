//! Coalesces responses that become ready together into one write. HTTP/2 flushes after every response, and
//! each flush would otherwise cost a TLS record, a system call and a wakeup of the reader.
//!
//! Writes go into a buffer. A flush only wakes the connection, so that it can add the other ready responses
//! first. Every poll of an HTTP/2 connection reads, and `poll_read` sends the buffer before reading. A
//! response therefore waits only for the next poll, never for a timer.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use zeroize::{Zeroize, Zeroizing};

/// The buffer size, which is the maximum payload of two TLS records. A full buffer is sent before the next
/// write.
const BUFFER_BYTES_MAX: usize = 32 << 10;

/// Wraps the stream of an HTTP/2 connection and coalesces its writes.
pub struct CoalescingStream<S> {
    stream: S,
    /// Buffered bytes, which may include plaintext. The first write allocates the full capacity, so no
    /// reallocation leaves a copy that is not zeroized.
    pending: Zeroizing<Vec<u8>>,
    /// The number of bytes of `pending` that have been sent.
    sent: usize,
    flush_state: FlushState,
}

/// The progress of a requested flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FlushState {
    Idle,
    /// A flush was requested, and the next poll sends the buffer.
    Sending,
    /// The buffer was written to the inner stream, which has not been flushed yet.
    Flushing,
}

impl<S: AsyncRead + AsyncWrite + Unpin> CoalescingStream<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            pending: Zeroizing::new(Vec::new()),
            sent: 0,
            flush_state: FlushState::Idle,
        }
    }

    /// Returns the stream. Call it before the first write.
    pub(super) fn into_inner(self) -> S {
        self.stream
    }

    /// Writes all pending bytes and flushes the inner stream.
    fn send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest) = self.pending.get(self.sent..).filter(|rest| !rest.is_empty()) {
            let count = ready!(Pin::new(&mut self.stream).poll_write(cx, rest))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += count;
        }
        if self.sent > 0 {
            self.pending.as_mut_slice().zeroize();
            self.pending.clear();
            self.sent = 0;
            self.flush_state = FlushState::Flushing;
        }
        if self.flush_state != FlushState::Idle {
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.flush_state = FlushState::Idle;
        }
        Poll::Ready(Ok(()))
    }

    /// Returns the free space in the buffer, sending its contents first if it is full.
    fn poll_free_space(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.pending.len() >= BUFFER_BYTES_MAX {
            ready!(self.send(cx))?;
        }
        if self.pending.capacity() == 0 {
            self.pending.reserve_exact(BUFFER_BYTES_MAX);
        }
        Poll::Ready(Ok(BUFFER_BYTES_MAX - self.pending.len()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for CoalescingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // If the write would block, it wakes this task later. Reading continues in the meantime.
        if self.flush_state != FlushState::Idle
            && let Poll::Ready(Err(error)) = self.send(cx)
        {
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for CoalescingStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let free = ready!(self.poll_free_space(cx))?;
        let taken = bytes.get(..free).unwrap_or(bytes);
        self.pending.extend_from_slice(taken);
        Poll::Ready(Ok(taken.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut free = ready!(self.poll_free_space(cx))?;
        let before = free;
        for slice in slices {
            let taken = slice.get(..free).unwrap_or(slice);
            self.pending.extend_from_slice(taken);
            free -= taken.len();
        }
        Poll::Ready(Ok(before - free))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Returns immediately. The task's next poll sends the buffer.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.flush_state != FlushState::Sending && !self.pending.is_empty() {
            self.flush_state = FlushState::Sending;
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.send(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    /// A stream that counts its writes.
    struct Counting {
        stream: DuplexStream,
        writes: usize,
    }

    impl AsyncRead for Counting {
        fn poll_read(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            Pin::new(&mut self.stream).poll_read(cx, buffer)
        }
    }

    impl AsyncWrite for Counting {
        fn poll_write(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.writes += 1;
            Pin::new(&mut self.stream).poll_write(cx, bytes)
        }

        fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.stream).poll_flush(cx)
        }

        fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.stream).poll_shutdown(cx)
        }
    }

    fn coalescing(free: usize) -> (CoalescingStream<Counting>, DuplexStream) {
        let (here, there) = duplex(free);
        let counting = Counting {
            stream: here,
            writes: 0,
        };
        (CoalescingStream::new(counting), there)
    }

    /// Polls once for reading, as an HTTP/2 connection does on every poll, and expects no data.
    async fn polled<S: AsyncRead + Unpin>(stream: &mut S) {
        let nothing = poll_fn(|cx| {
            let mut byte = [0];
            Poll::Ready(Pin::new(&mut *stream).poll_read(cx, &mut ReadBuf::new(&mut byte)))
        });
        assert!(nothing.await.is_pending());
    }

    #[tokio::test]
    async fn flushes_before_the_next_poll_become_one_write() -> io::Result<()> {
        let (mut stream, mut peer) = coalescing(1_000);
        for answer in [b"one ".as_slice(), b"two ", b"three"] {
            stream.write_all(answer).await?;
            stream.flush().await?;
        }
        assert_eq!(stream.stream.writes, 0);
        polled(&mut stream).await;
        assert_eq!(stream.stream.writes, 1);
        let mut received = [0; 13];
        peer.read_exact(&mut received).await?;
        assert_eq!(&received, b"one two three");
        polled(&mut stream).await;
        assert_eq!(stream.stream.writes, 1, "no write is pending");
        Ok(())
    }

    #[tokio::test]
    async fn flush_followed_by_read_sends_the_data() -> io::Result<()> {
        let (mut stream, mut peer) = coalescing(1_000);
        let task = tokio::spawn(async move {
            stream.write_all(b"answer").await?;
            stream.flush().await?;
            stream.read_u8().await
        });
        let mut received = [0; 6];
        peer.read_exact(&mut received).await?;
        assert_eq!(&received, b"answer");
        peer.write_all(b"!").await?;
        assert_eq!(task.await.expect("no panic")?, b'!');
        Ok(())
    }

    #[tokio::test]
    async fn data_larger_than_the_buffer_arrives_complete_and_in_order() -> io::Result<()> {
        let (mut stream, mut peer) = coalescing(4_001);
        let sent: Vec<u8> = (0..5 * BUFFER_BYTES_MAX).map(|i| (i % 251) as u8).collect();
        let expected = sent.clone();
        let writing = tokio::spawn(async move {
            for part in sent.chunks(10_007) {
                stream.write_all(part).await?;
                stream.flush().await?;
                assert!(stream.pending.len() <= BUFFER_BYTES_MAX);
            }
            stream.shutdown().await
        });
        let mut received = Vec::new();
        peer.read_to_end(&mut received).await?;
        writing.await.expect("no panic")?;
        assert!(received == expected);
        Ok(())
    }

    #[tokio::test]
    async fn vectored_writes_are_coalesced() -> io::Result<()> {
        let (mut stream, mut peer) = coalescing(1_000);
        let slices = [io::IoSlice::new(b"head "), io::IoSlice::new(b"body")];
        assert_eq!(stream.write_vectored(&slices).await?, 9);
        stream.shutdown().await?;
        let mut received = Vec::new();
        peer.read_to_end(&mut received).await?;
        assert_eq!(received, b"head body");
        Ok(())
    }

    #[tokio::test]
    async fn closed_peer_causes_an_error_on_the_next_poll() -> io::Result<()> {
        let (mut stream, peer) = coalescing(1_000);
        drop(peer);
        stream.write_all(b"answer").await?;
        stream.flush().await?;
        let failed = stream
            .read_u8()
            .await
            .expect_err("the peer has closed the stream");
        assert_eq!(failed.kind(), io::ErrorKind::BrokenPipe);
        Ok(())
    }
}
