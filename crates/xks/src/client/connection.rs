//! One HTTP/1.1 connection to a proxy.

use std::error::Error;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::client::TlsStream;

use super::CallError;
use super::error::printable;
use super::response::{BODY_BYTES_MAX, Response};

/// How long an unused connection is kept. Firewalls drop idle connections without notice, and a call on such
/// a connection times out. Health checks are more frequent, so they keep one connection open.
const IDLE_MAX: Duration = Duration::from_secs(90);

/// How long a connection is used, so that changes to DNS and to certificates take effect.
const AGE_MAX: Duration = Duration::from_secs(10 * 60);

/// The limit on the read buffer, and so on a response's headers.
const BUFFER_BYTES_MAX: usize = 32 * 1024;

/// An open connection. Dropping it closes the socket.
pub(super) struct Connection {
    sender: http1::SendRequest<Full<Bytes>>,
    task: JoinHandle<hyper::Result<()>>,
    opened_at: Instant,
    used_at: Instant,
}

/// The reason that a request got no complete response.
pub(super) enum ExchangeError {
    /// The connection ended before the response's headers did.
    Closed,
    Failed(CallError),
}

impl From<ExchangeError> for CallError {
    fn from(error: ExchangeError) -> Self {
        match error {
            ExchangeError::Closed => {
                Self::Unreachable("it closed the connection without a response".to_owned())
            }
            ExchangeError::Failed(error) => error,
        }
    }
}

impl Connection {
    pub(super) async fn start(stream: TlsStream<TcpStream>) -> Result<Self, CallError> {
        let handshake = http1::Builder::new()
            .max_buf_size(BUFFER_BYTES_MAX)
            .handshake(TokioIo::new(Box::new(stream)));
        let (sender, connection) = handshake.await.map_err(classify)?;
        let now = Instant::now();
        Ok(Self {
            sender,
            task: tokio::spawn(connection),
            opened_at: now,
            used_at: now,
        })
    }

    pub(super) fn is_reusable(&self) -> bool {
        !self.sender.is_closed() && self.used_at.elapsed() < IDLE_MAX && self.opened_at.elapsed() < AGE_MAX
    }

    pub(super) async fn exchange(
        &mut self,
        request: Request<Full<Bytes>>,
        deadline: Instant,
    ) -> Result<Response, ExchangeError> {
        self.used_at = Instant::now();
        let exchange = async {
            let (head, body) = self.send(request).await?.into_parts();
            let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|_| {
                let problem = format!("the body is incomplete or longer than {BODY_BYTES_MAX} bytes");
                ExchangeError::Failed(CallError::InvalidResponse(problem))
            })?;
            Ok(Response {
                status: head.status.as_u16(),
                body: body.to_bytes(),
            })
        };
        timeout_at(deadline, exchange)
            .await
            .unwrap_or(Err(ExchangeError::Failed(CallError::Timeout)))
    }

    async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<http::Response<Incoming>, ExchangeError> {
        let sent = match self.sender.ready().await {
            Ok(()) => self.sender.send_request(request).await,
            Err(error) => Err(error),
        };
        match sent.map_err(classify) {
            // If the connection failed before it took the request, only its task has the cause.
            Err(ExchangeError::Closed) => match (&mut self.task).await {
                Ok(Err(error)) => Err(classify(error)),
                _ => Err(ExchangeError::Closed),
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

fn classify(error: hyper::Error) -> ExchangeError {
    if error.is_parse() {
        return ExchangeError::Failed(CallError::InvalidResponse(printable(error)));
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
        Some(tls) => ExchangeError::Failed(CallError::Tls(printable(tls))),
        None => ExchangeError::Closed,
    }
}
