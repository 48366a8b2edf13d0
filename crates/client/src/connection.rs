//! One HTTP/1.1 connection.

use std::error::Error;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::HttpError;

/// How long a connection is used, so that changes to DNS and to certificates take effect.
const AGE_MAX: Duration = Duration::from_secs(10 * 60);

/// The limit on the read buffer, and so on a response's headers.
const BUFFER_BYTES_MAX: usize = 32 * 1024;

/// An open connection. Dropping it closes the socket.
pub(crate) struct Connection {
    sender: http1::SendRequest<Full<Bytes>>,
    task: JoinHandle<hyper::Result<()>>,
    opened_at: Instant,
    pub(crate) used_at: Instant,
}

impl Connection {
    pub(crate) async fn start(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Self, HttpError> {
        let handshake = http1::Builder::new()
            .max_buf_size(BUFFER_BYTES_MAX)
            .handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(classify)?;
        let now = Instant::now();
        Ok(Self {
            sender,
            task: tokio::spawn(connection),
            opened_at: now,
            used_at: now,
        })
    }

    pub(crate) fn is_reusable(&self, now: Instant, idle_max: Duration) -> bool {
        !self.sender.is_closed() && now < self.used_at + idle_max && now < self.opened_at + AGE_MAX
    }

    /// Whether a request can be sent now. A server can respond before it has read the previous one.
    pub(crate) fn is_ready(&self) -> bool {
        self.sender.is_ready()
    }

    pub(crate) async fn send(
        &mut self,
        request: Request<Bytes>,
    ) -> Result<http::Response<Incoming>, HttpError> {
        let sent = match self.sender.ready().await {
            Ok(()) => self.sender.send_request(request.map(Full::new)).await,
            Err(error) => Err(error),
        };
        match sent.map_err(classify) {
            // If the connection failed before it took the request, only its task has the cause.
            Err(HttpError::Closed) => match (&mut self.task).await {
                Ok(Err(error)) => Err(classify(error)),
                _ => Err(HttpError::Closed),
            },
            result => result,
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn classify(error: hyper::Error) -> HttpError {
    if error.is_parse() {
        return HttpError::Malformed(error.to_string());
    }
    // With TLS 1.3, a rejected client certificate is reported only after the handshake.
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    let mut tls = causes.filter_map(|cause| {
        cause
            .downcast_ref::<io::Error>()?
            .get_ref()?
            .downcast_ref::<rustls::Error>()
    });
    match tls.next() {
        Some(tls) => HttpError::Tls(tls.to_string()),
        None => HttpError::Closed,
    }
}
