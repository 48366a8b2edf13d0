//! Telling a peer why it is not admitted. Its certificate is good, and names nobody who has business on this listener, or was
//! revoked. A closed connection would leave it guessing, and trying again; so every call on it is answered with the reason.

use http::{Request, Response};
use http_body_util::Empty;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::convert::Infallible;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::server::TlsStream;
use tonic::Status;

/// Peers that are told at the same time on one listener; others are only closed.
pub(super) const CONCURRENT_REJECTIONS_MAX: usize = 32;

/// How long a peer may listen.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// Answers all calls on `stream` with `reason` until the peer leaves or its time is over. It holds one of the places for those
/// who are told.
pub(super) async fn serve_rejection(
    stream: TlsStream<TcpStream>,
    reason: String,
    _permit: OwnedSemaphorePermit,
) {
    let service = service_fn(move |_: Request<Incoming>| {
        let answer: Response<Empty<Bytes>> = Status::permission_denied(&reason).into_http();
        std::future::ready(Ok::<_, Infallible>(answer))
    });
    let connection =
        http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service);
    // How it ends is the peer's affair.
    let _ = tokio::time::timeout(REJECTION_TIMEOUT, connection).await;
}
