//! How long a connection lasts: as long as its peer's certificate is accepted. Those between nodes stay open for months, and a
//! client that is asked to leave need not. (tonic's `max_connection_age_grace` is no help: with it, tonic 0.14 asks nobody and
//! cuts off calls that are under way.)

use super::credentials;
use super::reload::ReloadingTls;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, future::BoxFuture};
use rustls_pki_types::CertificateDer;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A peer's certificate is looked at again whenever other files are in use, when it expires, and this often, since its CA may
/// have expired or the clock been set.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// A certificate is still valid in the second that it names as its last.
const LAST_SECOND: Duration = Duration::from_secs(1);

/// A connection that ends with its term.
pub(super) struct CertificateBoundStream<S> {
    stream: S,
    /// Ends when the peer has to go. As a set, of this one alone, because a set polls what has been woken, and not for every
    /// packet.
    rejected: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl<S> CertificateBoundStream<S> {
    /// Ends `stream` when `tls` does not accept `chain` any more, which the peer has shown.
    pub(super) fn new(stream: S, tls: Arc<ReloadingTls>, chain: Vec<CertificateDer<'static>>) -> Self {
        let expires_at = credentials::expires_at(&chain);
        let rejected = async move {
            loop {
                let changed = tls.changed();
                if tls.issuer_spki_sha256(&chain).is_none() {
                    return;
                }
                // Either way it is time to look.
                let _ = tokio::time::timeout(time_to_next_check(expires_at), changed).await;
            }
        };
        Self {
            stream,
            rejected: FuturesUnordered::from_iter([rejected.boxed()]),
        }
    }
}

/// The time until a certificate that expires at this moment is to be looked at again.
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
