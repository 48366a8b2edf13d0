//! Sends requests, and keeps connections open between them.

use crate::connection::Connection;
use crate::{Endpoint, HttpError, locked};
use bytes::Bytes;
use http::header::{HOST, HeaderValue, USER_AGENT};
use http::{Request, Uri};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The limits on a client's unused connections.
#[derive(Clone, Copy)]
pub struct PoolLimits {
    /// The most unused connections that are kept.
    pub connections_max: usize,
    /// How long after its latest response a connection may be used again.
    pub idle_max: Duration,
}

/// The HTTP/1.1 client of one server.
pub struct Client {
    endpoint: Arc<Endpoint>,
    limits: PoolLimits,
    /// The most recently used connection is last.
    idle: Mutex<Vec<Connection>>,
}

/// A response whose body has not been read. Dropping it closes its connection.
pub struct Response<'a> {
    /// The status and the headers.
    pub head: http::response::Parts,
    body: Incoming,
    deadline: Instant,
    connection: Connection,
    client: &'a Client,
}

impl Client {
    /// Creates a client that opens a connection for each request.
    pub fn new(endpoint: Endpoint) -> Self {
        let limits = PoolLimits {
            connections_max: 0,
            idle_max: Duration::ZERO,
        };
        Self::with_pool(Arc::new(endpoint), limits)
    }

    /// Creates a client that reuses connections. Its requests must be safe to repeat.
    pub fn with_pool(endpoint: Arc<Endpoint>, limits: PoolLimits) -> Self {
        Self {
            endpoint,
            limits,
            idle: Mutex::default(),
        }
    }

    /// The server that this client calls.
    pub fn endpoint(&self) -> &Arc<Endpoint> {
        &self.endpoint
    }

    /// Sends a request to the endpoint. A host in its URI only becomes the `Host` header. The deadline covers
    /// everything from the DNS lookup to the end of the response's body.
    pub async fn send(
        &self,
        mut request: Request<Bytes>,
        deadline: Instant,
    ) -> Result<Response<'_>, HttpError> {
        prepare(&mut request);
        if let Some(kept) = self.take_idle() {
            match self.send_on(kept, request.clone(), deadline).await {
                // The server may have closed the idle connection just as the request was sent.
                Err(HttpError::Closed) => {}
                result => return result,
            }
        }
        let connection = Box::pin(self.endpoint.connect(deadline)).await?;
        self.send_on(connection, request, deadline).await
    }

    /// Closes the unused connections that have expired. Every request also does this.
    pub fn close_expired(&self) {
        let now = Instant::now();
        locked(&self.idle).retain(|connection| connection.is_reusable(now, self.limits.idle_max));
    }

    async fn send_on(
        &self,
        mut connection: Connection,
        request: Request<Bytes>,
        deadline: Instant,
    ) -> Result<Response<'_>, HttpError> {
        let response = timeout_at(deadline, connection.send(request))
            .await
            .map_err(|_| HttpError::Timeout)??;
        let (head, body) = response.into_parts();
        Ok(Response {
            head,
            body,
            deadline,
            connection,
            client: self,
        })
    }

    fn take_idle(&self) -> Option<Connection> {
        self.close_expired();
        let mut idle = locked(&self.idle);
        let position = idle.iter().rposition(Connection::is_ready)?;
        Some(idle.remove(position))
    }

    fn keep(&self, mut connection: Connection) {
        connection.used_at = Instant::now();
        let mut idle = locked(&self.idle);
        if idle.len() < self.limits.connections_max {
            idle.push(connection);
        }
    }
}

impl Response<'_> {
    /// Reads the body, of at most `bytes_max`. The connection is reused only if the whole body arrives.
    pub async fn read(self, bytes_max: usize) -> Result<http::Response<Bytes>, HttpError> {
        let body = match timeout_at(self.deadline, Limited::new(self.body, bytes_max).collect()).await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(error)) if error.is::<LengthLimitError>() => return Err(HttpError::TooLarge(bytes_max)),
            Ok(Err(_)) => return Err(HttpError::Malformed("the body is incomplete".to_owned())),
            Err(_) => return Err(HttpError::Timeout),
        };
        self.client.keep(self.connection);
        Ok(http::Response::from_parts(self.head, body))
    }
}

/// Moves the URI's host, if it has one, to the `Host` header, and adds a `User-Agent` header if there is none.
pub(crate) fn prepare(request: &mut Request<Bytes>) {
    if let Some(authority) = request.uri().authority()
        && let Ok(host) = HeaderValue::from_str(authority.as_str())
    {
        request.headers_mut().insert(HOST, host);
    }
    let agent = HeaderValue::from_static(concat!("concord-kms/", env!("CARGO_PKG_VERSION")));
    request.headers_mut().entry(USER_AGENT).or_insert(agent);
    let target = match request.uri().path_and_query() {
        Some(path) if path.as_str() != "/" => Uri::from(path.clone()),
        _ => Uri::from_static("/"),
    };
    *request.uri_mut() = target;
}
