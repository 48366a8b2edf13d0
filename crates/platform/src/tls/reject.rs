//! Reports the reason for a rejection to a peer whose certificate is revoked or not allowed on this listener.
//!
//! Closing the connection would give the peer no diagnosis and make it retry, so every request gets an error
//! instead.

use http::{Request, Response};
use http_body_util::Empty;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

/// The maximum number of rejected connections that one listener responds to at a time. Others are just
/// closed.
pub(super) const CONCURRENT_REJECTIONS_MAX: usize = 32;

/// How long a rejected connection stays open.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Responds to every request on `stream` with PERMISSION_DENIED and `reason`, until the peer disconnects or
/// [`REJECTION_TIMEOUT`] passes.
pub(super) async fn serve_rejection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    reason: String,
    _permit: OwnedSemaphorePermit,
) {
    let service = service_fn(move |_: Request<Incoming>| {
        let answer: Response<Empty<Bytes>> = Status::permission_denied(&reason).into_http();
        std::future::ready(Ok::<_, Infallible>(answer))
    });
    let connection =
        http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service);
    // The outcome is irrelevant, because the connection closes either way.
    let _ = tokio::time::timeout(REJECTION_TIMEOUT, connection).await;
}
