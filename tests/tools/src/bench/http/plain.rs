//! A minimal load generator for HTTP/1.1, by default without TLS.
//!
//! The generator shares the processors with the servers, so every microsecond that it uses lowers their rate.
//! Like `wrk`, it runs on one thread, writes prepared bytes, and parses only the framing of a response.

use anyhow::Context;
use bytes::Bytes;
use futures_util::future::try_join_all;
use kms_harness::http_callers::Target;
use kms_harness::load::{LoadResult, closed_loop};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

const RESPONSE_WITHIN: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The free space for each read, so that one read usually returns a whole response.
const READ_BYTES: usize = 32 << 10;
/// How much of a failed response is quoted in its error.
const QUOTED_CHARACTERS_MAX: usize = 400;

/// Returns the next serialized request.
pub type Requests = Box<dyn Fn() -> anyhow::Result<Bytes> + Send + Sync>;

/// A load on a server on the loopback address.
pub struct PlainLoad {
    /// The server's port.
    pub port: u16,
    /// The requests to send.
    pub requests: Requests,
    /// Text that marks a response as a failure despite its status, such as the error of a batch item.
    pub failure_marker: Option<&'static str>,
}

impl PlainLoad {
    /// Runs a closed loop with one connection per caller. Also returns each caller's last response body.
    ///
    /// # Errors
    /// Fails if the server stops responding.
    pub async fn run(self, callers: usize, duration: Duration) -> anyhow::Result<(LoadResult, Vec<Vec<u8>>)> {
        self.run_over(None, callers, duration).await
    }

    /// Like [`PlainLoad::run`]. With `tls`, the callers connect to that server instead of the load's port.
    ///
    /// # Errors
    /// Fails if the server stops responding.
    pub async fn run_over(
        self,
        tls: Option<Target>,
        callers: usize,
        duration: Duration,
    ) -> anyhow::Result<(LoadResult, Vec<Vec<u8>>)> {
        let generate = async move {
            let connections: Vec<_> = (0..callers)
                .map(|_| Mutex::new(Connection::over(self.port, tls.clone())))
                .collect();
            let shared = Arc::new((self, connections));
            let for_callers = Arc::clone(&shared);
            let load = closed_loop(callers, duration, move |caller, _| {
                let shared = Arc::clone(&for_callers);
                async move {
                    let (load, connections) = &*shared;
                    let mut connection = connections[caller].lock().await;
                    let outcome = load.call(&mut connection).await;
                    outcome.map_err(|error| format!("{error:#}"))
                }
            });
            let result = timeout(duration + RESPONSE_WITHIN, load).await;
            let result = result.context("the server stopped responding")??;
            let mut bodies = Vec::new();
            for connection in &shared.1 {
                bodies.push(std::mem::take(&mut connection.lock().await.body));
            }
            // A caller that started after the deadline has no response.
            bodies.retain(|body| !body.is_empty());
            anyhow::Ok((result, bodies))
        };
        tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            runtime.block_on(generate)
        })
        .await?
    }

    async fn call(&self, connection: &mut Connection) -> anyhow::Result<()> {
        let request = (self.requests)()?;
        let body = connection.exchange(&request).await?;
        if let Some(marker) = self.failure_marker
            && let Some(failure) = find_failure(body, marker)?
        {
            anyhow::bail!("an item failed: {failure}");
        }
        Ok(())
    }
}

fn find_failure(body: &[u8], marker: &str) -> anyhow::Result<Option<String>> {
    let text = std::str::from_utf8(body)?;
    // `contains` uses SIMD, and `find` does not.
    Ok(text
        .contains(marker)
        .then(|| quote(&body[text.find(marker).unwrap_or(0)..])))
}

fn quote(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    text.trim_end().chars().take(QUOTED_CHARACTERS_MAX).collect()
}

/// Sends one serialized request on a new connection and parses the response as JSON. An empty body is `null`.
///
/// # Errors
/// Fails if the connection fails or the status is not a success.
pub async fn request_json(port: u16, request: &[u8]) -> anyhow::Result<Value> {
    let mut connection = Connection::new(port);
    let body = timeout(RESPONSE_WITHIN, connection.exchange(request)).await;
    match body.context("the server did not respond")?? {
        [] => Ok(Value::Null),
        body => Ok(serde_json::from_slice(body)?),
    }
}

/// Sends each of `requests` once, on `callers` connections.
///
/// # Errors
/// Fails if a connection fails or a status is not a success.
pub async fn send_each(
    port: u16,
    tls: Option<&Target>,
    requests: &[Bytes],
    callers: usize,
) -> anyhow::Result<()> {
    let shares = requests.chunks(requests.len().div_ceil(callers).max(1));
    let sending = shares.map(|share| async move {
        let mut connection = Connection::over(port, tls.cloned());
        for request in share {
            let response = timeout(RESPONSE_WITHIN, connection.exchange(request)).await;
            response.context("the server did not respond")??;
        }
        anyhow::Ok(())
    });
    try_join_all(sending).await.map(drop)
}

/// A socket with or without TLS.
trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for S {}

/// A connection that opens on first use, and again after it was closed.
struct Connection {
    port: u16,
    tls: Option<Target>,
    socket: Option<Box<dyn Socket>>,
    received: Vec<u8>,
    body: Vec<u8>,
}

impl Connection {
    fn new(port: u16) -> Self {
        Self::over(port, None)
    }

    fn over(port: u16, tls: Option<Target>) -> Self {
        Self {
            port,
            tls,
            socket: None,
            received: Vec::new(),
            body: Vec::new(),
        }
    }

    async fn open(&self) -> anyhow::Result<Box<dyn Socket>> {
        if let Some(target) = &self.tls {
            // The future of a handshake is large, and would enlarge that of every request.
            return Ok(Box::new(Box::pin(target.connect()).await?));
        }

        let socket = TcpStream::connect(("127.0.0.1", self.port)).await?;
        socket.set_nodelay(true)?;
        Ok(Box::new(socket))
    }

    /// Sends a request and returns the body of the response, whose status must be a success.
    async fn exchange(&mut self, request: &[u8]) -> anyhow::Result<&[u8]> {
        let mut socket = match self.socket.take() {
            Some(socket) => socket,
            None => self.open().await?,
        };
        socket.write_all(request).await?;
        socket.flush().await?;
        self.received.clear();
        let head = loop {
            self.received.reserve(READ_BYTES);
            let read = socket.read_buf(&mut self.received).await?;
            anyhow::ensure!(read > 0, "the server closed the connection");
            anyhow::ensure!(
                self.received.len() <= RESPONSE_BYTES_MAX,
                "the response is longer than {RESPONSE_BYTES_MAX} bytes"
            );
            if let Some(head) = parse_response(&self.received, &mut self.body)? {
                break head;
            }
        };
        self.socket = head.keeps_alive.then_some(socket);
        let Head { status, .. } = head;
        anyhow::ensure!(
            (200..300).contains(&status),
            "status {status}: {}",
            quote(&self.body)
        );
        Ok(&self.body)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Head {
    status: u16,
    keeps_alive: bool,
}

/// Parses a response and copies its body to `body`. Returns `None` if the response is still incomplete.
fn parse_response(mut rest: &[u8], body: &mut Vec<u8>) -> anyhow::Result<Option<Head>> {
    let Some(line) = next_line(&mut rest)? else {
        return Ok(None);
    };
    let status = line.strip_prefix("HTTP/1.1 ").and_then(|line| line.get(..3));
    let mut head = Head {
        status: status.context("the response is not HTTP/1.1")?.parse()?,
        keeps_alive: true,
    };
    let (mut length, mut is_chunked) = (0_usize, false);
    loop {
        let Some(line) = next_line(&mut rest)? else {
            return Ok(None);
        };
        // An empty line ends the headers.
        let Some((name, value)) = line.split_once(':') else {
            break;
        };
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse()?;
        } else if name.eq_ignore_ascii_case("transfer-encoding") {
            is_chunked = true;
        } else if name.eq_ignore_ascii_case("connection") {
            head.keeps_alive = !value.trim().eq_ignore_ascii_case("close");
        }
    }
    body.clear();
    loop {
        if is_chunked {
            let Some(line) = next_line(&mut rest)? else {
                return Ok(None);
            };
            length = usize::from_str_radix(line, 16)?;
        }
        let Some(part) = rest.split_off(..length) else {
            return Ok(None);
        };
        body.extend_from_slice(part);
        if is_chunked && next_line(&mut rest)?.is_none() {
            return Ok(None);
        }
        if !is_chunked || length == 0 {
            return Ok(Some(head));
        }
    }
}

/// Removes the first line from `rest` and returns it without its ending, if the line is complete.
fn next_line<'a>(rest: &mut &'a [u8]) -> anyhow::Result<Option<&'a str>> {
    let Some(end) = rest.iter().position(|byte| *byte == b'\n') else {
        return Ok(None);
    };
    let (line, after) = rest.split_at(end + 1);
    *rest = after;
    Ok(Some(std::str::from_utf8(line)?.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[test]
    fn response_is_complete_only_with_its_last_byte() -> anyhow::Result<()> {
        let responses = [
            (
                "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nab\ncd",
                200,
                true,
                "ab\ncd",
            ),
            (
                "HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n",
                204,
                false,
                "",
            ),
            (
                "HTTP/1.1 400 Bad\r\nTransfer-Encoding: chunked\r\n\r\na\r\n0123456789\r\n1\r\n\n\r\n0\r\n\r\n",
                400,
                true,
                "0123456789\n",
            ),
        ];
        for (response, status, keeps_alive, expected) in responses {
            let (response, mut body) = (response.as_bytes(), Vec::new());
            for length in 0..response.len() {
                assert_eq!(parse_response(&response[..length], &mut body)?, None);
            }
            assert_eq!(
                parse_response(response, &mut body)?,
                Some(Head { status, keeps_alive })
            );
            assert_eq!(body, expected.as_bytes());
        }
        assert!(parse_response(b"SSH-2.0\r\n", &mut Vec::new()).is_err());
        Ok(())
    }

    #[tokio::test]
    async fn error_statuses_and_failed_items_are_failures() -> anyhow::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let load = PlainLoad {
            port,
            requests: Box::new(|| Ok(Bytes::from_static(b"?"))),
            failure_marker: Some("error"),
        };
        let serve = async {
            let (mut socket, _) = listener.accept().await?;
            for (status, body) in [(200, "[fine]"), (200, "[fine, error 7]"), (503, "sealed")] {
                socket.read_u8().await?;
                let response = format!(
                    "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                );
                socket.write_all(response.as_bytes()).await?;
            }
            anyhow::Ok(())
        };
        let call = async {
            let (mut connection, mut outcomes) = (Connection::new(port), Vec::new());
            for _ in 0..3 {
                outcomes.push(
                    load.call(&mut connection)
                        .await
                        .err()
                        .map(|error| error.to_string()),
                );
            }
            anyhow::Ok(outcomes)
        };
        let ((), outcomes) = tokio::try_join!(serve, call)?;
        let outcomes: Vec<_> = outcomes.iter().map(Option::as_deref).collect();
        assert_eq!(
            outcomes,
            [None, Some("an item failed: error 7]"), Some("status 503: sealed")]
        );
        Ok(())
    }
}
