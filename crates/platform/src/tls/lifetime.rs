//! Closes a connection when the peer's certificate expires, is revoked, or loses its trusted CA.
//!
//! Connections between nodes stay open for months, and a client can ignore GOAWAY.

use super::credentials;
use super::reload::ReloadingTls;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rustls_pki_types::CertificateDer;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The interval for rechecking a peer's certificate, in case its CA has expired or the clock has changed. It
/// is also rechecked on every reload and at its expiry.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// A certificate is still valid during its `notAfter` second.
const LAST_SECOND: Duration = Duration::from_secs(1);

/// A stream whose reads fail once the peer's certificate is no longer accepted.
pub struct CertificateBoundStream<S> {
    stream: S,
    /// Completes when the certificate is no longer accepted. The single future is in a `FuturesUnordered` so
    /// that it is polled only when woken, not for every packet.
    rejected: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl<S> CertificateBoundStream<S> {
    /// Wraps `stream`, whose peer presented `chain`.
    pub fn new(stream: S, tls: Arc<ReloadingTls>, chain: Vec<CertificateDer<'static>>) -> Self {
        let expires_at = credentials::expires_at(&chain);
        let rejected = async move {
            loop {
                let changed = tls.changed();
                if !tls.accepts(&chain) {
                    return;
                }
                // Both a reload and a timeout lead to another check.
                let _ = tokio::time::timeout(time_to_next_check(expires_at), changed).await;
            }
        };
        Self {
            stream,
            rejected: FuturesUnordered::from_iter([rejected.boxed()]),
        }
    }
}

/// The time until the next check of a certificate that expires at `expires_at`.
fn time_to_next_check(expires_at: Option<SystemTime>) -> Duration {
    let left = expires_at.map(|at| at.duration_since(SystemTime::now()).unwrap_or_default());
    left.map_or(RECHECK_INTERVAL, |left| RECHECK_INTERVAL.min(left + LAST_SECOND))
}

impl<S: AsyncRead + Unpin> AsyncRead for CertificateBoundStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.rejected.poll_next_unpin(cx).is_ready() {
            let text = "the peer's certificate has expired, was revoked, or is no longer trusted";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, text)));
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CertificateBoundStream<S> {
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
