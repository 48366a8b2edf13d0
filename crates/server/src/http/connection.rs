//! One connection: HTTP/1.1 or HTTP/2, as its first bytes say, ended when it is idle for too long.
//!
//! A connection that has not sent one request's headers in time, or that has been silent since its last answer for too
//! long, is asked to end and then dropped; so slow headers, half-open connections and clients that do not read their
//! answers cost a place for a bounded time only. One whose client has signed nothing valid yet may have to make place for
//! another at any time.

use super::open_connections::OpenConnection;
use crate::config::Limits;
use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response, Version};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long a connection that is asked to end may take for it, once nothing is under way on it.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// How long connections go on as before when the listener ends. To a client of HTTP/1.1 only an answer can announce the end, and
/// a request that is on its way when a silent connection closes is lost.
const DRAIN_DELAY: Duration = Duration::from_secs(1);
/// hyper's least.
const BUFFER_BYTES_MIN: usize = 8_192;
/// What an HTTP/2 client may send of a body before any of it is read, and of all bodies of a connection: this is memory that
/// no other limit counts.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 256 << 10;
/// Streams of HTTP/2 that a client may reset before they were looked at (rapid reset).
const PENDING_RESETS_MAX: usize = 20;
/// Streams that this side resets because of what a client sends.
const LOCAL_RESETS_MAX: usize = 256;
/// A silent HTTP/2 connection is asked for a sign of life this often, and may take as long for it.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// What is answered to a request.
pub(crate) struct HandledRequest {
    pub(crate) response: Response<Full<Bytes>>,
    /// Whether the request's signature held.
    pub(crate) is_authenticated: bool,
}

/// Who answers the requests. A door, so that connections can be tested without a node.
pub(crate) trait RequestHandler: Send + Sync + 'static {
    /// Answers any request of the client at this address.
    fn handle(
        &self,
        request: Request<Incoming>,
        from: SocketAddr,
    ) -> impl Future<Output = HandledRequest> + Send;
}

/// How connections are served.
pub(super) struct Protocols {
    builder: auto::Builder<TokioExecutor>,
    header_time: Duration,
    idle_time: Duration,
}

impl Protocols {
    pub(super) fn new(limits: &Limits) -> Self {
        let mut builder = auto::Builder::new(TokioExecutor::new());
        let header_bytes_max = usize::try_from(limits.header_bytes_max).unwrap_or(usize::MAX);
        builder
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.http_idle())
            .max_buf_size(header_bytes_max.max(BUFFER_BYTES_MIN));
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(limits.streams_per_connection_max)
            .max_header_list_size(limits.header_bytes_max)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
            .max_local_error_reset_streams(LOCAL_RESETS_MAX)
            .keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE);
        Self {
            builder,
            header_time: limits.http_header(),
            idle_time: limits.http_idle(),
        }
    }

    /// Serves a connection until it ends, is idle for too long, has to go, or `stop` is cancelled, its client was told, and what
    /// is under way has ended.
    pub(super) async fn serve<S, A>(
        &self,
        (stream, from): (S, SocketAddr),
        api: Arc<A>,
        open: OpenConnection,
        stop: CancellationToken,
    ) where
        A: RequestHandler,
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let activity = Arc::new(Activity::start(self.header_time, self.idle_time));
        let open = Arc::new(open);
        let service = {
            let (activity, open, stop) = (Arc::clone(&activity), Arc::clone(&open), stop.clone());
            service_fn(move |request: Request<Incoming>| {
                let in_flight = InFlight::start(&activity);
                let (api, open, stop) = (Arc::clone(&api), Arc::clone(&open), stop.clone());
                let is_http1 = request.version() < Version::HTTP_2;
                async move {
                    let mut handled = api.handle(request, from).await;
                    if handled.is_authenticated {
                        open.mark_authenticated();
                    }
                    if is_http1 && stop.is_cancelled() {
                        let headers = handled.response.headers_mut();
                        headers.insert(CONNECTION, HeaderValue::from_static("close"));
                    }
                    drop(in_flight);
                    Ok::<_, Infallible>(handled.response)
                }
            })
        };
        let mut connection = pin!(self.builder.serve_connection(TokioIo::new(stream), service));
        // As a set, of this one alone, because a set polls what has been woken, and not for every packet.
        let mut interruption = FuturesUnordered::from_iter([async {
            tokio::select! {
                () = open.evicted() => Interruption::Immediate,
                () = activity.idle_timeout() => Interruption::Graceful,
                () = stop.cancelled().then(|()| tokio::time::sleep(DRAIN_DELAY)) => Interruption::Graceful,
            }
        }]);
        tokio::select! {
            // How a connection ends is its client's affair.
            _ = connection.as_mut() => return,
            Some(how) = interruption.next() => match how {
                Interruption::Immediate => return,
                Interruption::Graceful => {}
            },
        }
        connection.as_mut().graceful_shutdown();
        tokio::select! {
            _ = connection => {}
            () = activity.quiet_for(SHUTDOWN_GRACE) => {}
        }
    }
}

/// How a connection is ended from this side.
enum Interruption {
    Immediate,
    /// Asked to end.
    Graceful,
}

/// What a connection has been doing.
struct Activity {
    now: Mutex<ActivityState>,
    header_time: Duration,
    idle_time: Duration,
}

struct ActivityState {
    requests: usize,
    since: Instant,
    served_any: bool,
}

impl Activity {
    fn start(header_time: Duration, idle_time: Duration) -> Self {
        let state = ActivityState {
            requests: 0,
            since: Instant::now(),
            served_any: false,
        };
        Self {
            now: Mutex::new(state),
            header_time,
            idle_time,
        }
    }

    fn update(&self, change: impl FnOnce(&mut ActivityState)) {
        let mut state = self.now.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut state);
        state.since = Instant::now();
    }

    /// When patience ends; `None` while requests are under way.
    fn idle_deadline(&self, after: impl Fn(&ActivityState) -> Duration) -> Option<Instant> {
        let state = self.now.lock().unwrap_or_else(PoisonError::into_inner);
        (state.requests == 0).then(|| state.since + after(&state))
    }

    /// Returns when no request has been under way for as long as this connection may be idle.
    async fn idle_timeout(&self) {
        let timeout = |state: &ActivityState| {
            if state.served_any {
                self.idle_time
            } else {
                self.header_time
            }
        };
        self.idle_beyond(timeout).await;
    }

    /// Returns when no request has been under way for so long.
    async fn quiet_for(&self, time: Duration) {
        // Counted from here: what was idle before has not had its time for a farewell.
        self.update(|_| {});
        self.idle_beyond(|_| time).await;
    }

    async fn idle_beyond(&self, timeout: impl Fn(&ActivityState) -> Duration) {
        loop {
            let now = Instant::now();
            match self.idle_deadline(&timeout) {
                Some(end) if end <= now => return,
                Some(end) => tokio::time::sleep_until(end).await,
                // A request under way has limits of its own; it is looked at again when it can have ended.
                None => tokio::time::sleep(self.header_time.min(SHUTDOWN_GRACE)).await,
            }
        }
    }
}

/// A request under way, for as long as this lives.
struct InFlight(Arc<Activity>);

impl InFlight {
    fn start(activity: &Arc<Activity>) -> Self {
        activity.update(|state| {
            state.requests += 1;
            state.served_any = true;
        });
        Self(Arc::clone(activity))
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.update(|state| state.requests -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADERS: Duration = Duration::from_millis(20);
    const IDLE: Duration = Duration::from_secs(3_600);

    #[tokio::test]
    async fn connection_without_requests_is_idle_after_header_timeout() {
        let activity = Activity::start(HEADERS, IDLE);
        let began = Instant::now();
        activity.idle_timeout().await;
        assert!(began.elapsed() >= HEADERS);
    }

    #[tokio::test]
    async fn connection_is_not_idle_while_a_request_is_in_flight() {
        let activity = Arc::new(Activity::start(HEADERS, HEADERS));
        let in_flight = InFlight::start(&activity);
        assert_eq!(activity.idle_deadline(|_| Duration::ZERO), None);
        drop(in_flight);
        activity.idle_timeout().await;
    }

    #[tokio::test]
    async fn idle_timeout_applies_after_the_first_response() {
        let activity = Arc::new(Activity::start(HEADERS, IDLE));
        drop(InFlight::start(&activity));
        let timeout = |state: &ActivityState| if state.served_any { IDLE } else { HEADERS };
        let ends = activity.idle_deadline(timeout).unwrap();
        assert!(ends > Instant::now() + IDLE / 2);
    }
}
