//! Serves one connection, as HTTP/1.1 or HTTP/2 depending on its first bytes.
//!
//! A connection is shut down gracefully and then dropped if its first headers do not arrive in time, or if it
//! stays idle for too long after a response. Slow headers, half-open connections and clients that never read
//! therefore hold a slot for a limited time. [`crate::admission`] may evict a connection without an
//! authenticated request earlier.

use super::lingering::Lingering;
use super::request_body::RequestBody;
use crate::admission::Ticket;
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
use kms_platform::config::Limits;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long a graceful shutdown may take after the last request has finished.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// How long connections keep serving after the listener stops. An HTTP/1.1 client can learn of the shutdown
/// only from a response, and a request in transit is lost if its idle connection closes.
const DRAIN_DELAY: Duration = Duration::from_secs(1);
/// The smallest buffer that hyper accepts.
const BUFFER_BYTES_MIN: usize = 8_192;
/// The HTTP/2 flow-control windows of a stream and of a connection. They bound the unread body data, which no
/// other limit counts.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 256 << 10;
/// The most HTTP/2 streams that the server resets because of a client's protocol errors.
const LOCAL_RESETS_MAX: usize = 256;
/// The interval between pings on an idle HTTP/2 connection, and the timeout for the reply.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The result of handling a request.
pub struct HandledRequest {
    /// The response for the client.
    pub response: Response<Full<Bytes>>,
    /// Whether the request's caller was authenticated.
    pub is_authenticated: bool,
}

/// Handles the requests of a connection. This is a trait so that connections can be tested without a node.
pub trait RequestHandler: Send + Sync + 'static {
    /// Handles a request from the client at `from`.
    fn handle(
        &self,
        request: Request<RequestBody>,
        from: SocketAddr,
    ) -> impl Future<Output = HandledRequest> + Send;
}

/// The HTTP settings and timeouts for connections.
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
            // MongoDB's libmongocrypt recognizes `Content-Length` only as AWS spells it.
            .title_case_headers(true)
            // The idle timeout includes the time for the next request's headers, so hyper needs no timer.
            .header_read_timeout(None)
            .max_buf_size(header_bytes_max.max(BUFFER_BYTES_MIN));
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(limits.streams_per_connection_max)
            .max_header_list_size(limits.header_bytes_max)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            // A client may cancel all its streams together. Connections are unauthenticated, so more resets
            // count as the rapid reset attack.
            .max_pending_accept_reset_streams(usize::try_from(limits.streams_per_connection_max).ok())
            .max_local_error_reset_streams(LOCAL_RESETS_MAX)
            .keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE);
        Self {
            builder,
            header_time: limits.http_header(),
            idle_time: limits.http_idle(),
        }
    }

    /// Serves a connection until the client closes it, it is idle for too long, or it is evicted. After
    /// `stop` is cancelled, notifies the client and lets requests in flight finish.
    pub(super) async fn serve<S, A>(
        &self,
        (stream, from): (S, SocketAddr),
        api: Arc<A>,
        ticket: Arc<Ticket>,
        stop: CancellationToken,
    ) where
        A: RequestHandler,
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let activity = Arc::new(Activity::start(self.header_time, self.idle_time));
        let stream = Lingering::new(stream, stop.clone());
        let shared = Arc::new(Shared {
            api,
            ticket,
            stop,
            turn_ended: Notify::new(),
        });

        let service = {
            let activity = Arc::clone(&activity);
            let shared = Arc::clone(&shared);
            service_fn(move |request: Request<Incoming>| {
                let in_flight = InFlight::start(&activity);
                let mut exchange = Exchange {
                    shared: Arc::clone(&shared),
                    is_answered: false,
                };
                let is_http1 = request.version() < Version::HTTP_2;
                let request = request.map(|body| RequestBody::new(body, &shared.ticket));
                async move {
                    let mut handled = exchange.shared.api.handle(request, from).await;

                    let may_stay = exchange.finish(handled.is_authenticated);
                    if is_http1 && (!may_stay || exchange.shared.stop.is_cancelled()) {
                        let headers = handled.response.headers_mut();
                        headers.insert(CONNECTION, HeaderValue::from_static("close"));
                    } else if !may_stay {
                        exchange.shared.turn_ended.notify_one();
                    }

                    drop(in_flight);
                    Ok::<_, Infallible>(handled.response)
                }
            })
        };
        let mut connection = pin!(self.builder.serve_connection(TokioIo::new(stream), service));

        // `FuturesUnordered` polls this future only when it has been woken, instead of once forevery packet.
        let mut interruption = FuturesUnordered::from_iter([async {
            tokio::select! {
                () = shared.ticket.evicted() => Interruption::Immediate,
                () = shared.turn_ended.notified() => Interruption::Graceful,
                () = activity.idle_timeout() => Interruption::Graceful,
                () = shared.stop.cancelled().then(|()| tokio::time::sleep(DRAIN_DELAY)) => Interruption::Graceful,
            }
        }]);
        tokio::select! {
            // Errors that end a connection are the client's concern.
            _ = connection.as_mut() => return,
            Some(how) = interruption.next() => match how {
                Interruption::Immediate => return,
                Interruption::Graceful => {}
            },
        }

        connection.as_mut().graceful_shutdown();
        tokio::select! {
            _ = connection => {}
            () = shared.ticket.evicted() => {}
            () = activity.quiet_for(SHUTDOWN_GRACE) => {}
        }
    }
}

/// The handler, connection slot and shutdown signal that all requests of one connection use.
struct Shared<A> {
    api: Arc<A>,
    ticket: Arc<Ticket>,
    stop: CancellationToken,
    /// Notified when an HTTP/2 connection must give its slot to the next caller.
    turn_ended: Notify,
}

/// A request that has no response yet. A cancelled one counts as unauthenticated, or a client could protect its
/// connection forever by resetting each HTTP/2 stream before its response.
struct Exchange<A> {
    shared: Arc<Shared<A>>,
    is_answered: bool,
}

impl<A> Exchange<A> {
    /// Records the response, and returns whether the connection may stay open.
    fn finish(&mut self, is_authenticated: bool) -> bool {
        self.is_answered = true;
        self.shared.ticket.answered(is_authenticated)
    }
}

impl<A> Drop for Exchange<A> {
    fn drop(&mut self) {
        if !self.is_answered {
            self.finish(false);
        }
    }
}

/// How the server closes a connection.
enum Interruption {
    Immediate,
    /// Notify the client and let requests in flight finish.
    Graceful,
}

/// Tracks whether a connection is idle, and since when.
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

    fn state(&self) -> MutexGuard<'_, ActivityState> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns when the idle timeout `after` expires, or `None` while requests are in flight.
    fn idle_deadline(&self, after: impl Fn(&ActivityState) -> Duration) -> Option<Instant> {
        let state = self.state();
        (state.requests == 0).then(|| state.since + after(&state))
    }

    /// Resolves when the connection has exceeded its idle timeout, or the header timeout before its first
    /// request.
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

    /// Resolves when no request has been in flight for `time`.
    async fn quiet_for(&self, time: Duration) {
        // Restart the timer, so that an already idle connection gets the full grace period.
        self.state().since = Instant::now();
        self.idle_beyond(|_| time).await;
    }

    async fn idle_beyond(&self, timeout: impl Fn(&ActivityState) -> Duration) {
        loop {
            let now = Instant::now();
            match self.idle_deadline(&timeout) {
                Some(end) if end <= now => return,
                Some(end) => tokio::time::sleep_until(end).await,
                // A request in flight has its own time limits. Check again later.
                None => tokio::time::sleep(self.header_time.min(SHUTDOWN_GRACE)).await,
            }
        }
    }
}

/// Counts a request as in flight until this guard is dropped.
struct InFlight(Arc<Activity>);

impl InFlight {
    fn start(activity: &Arc<Activity>) -> Self {
        let mut state = activity.state();
        state.requests += 1;
        state.served_any = true;
        Self(Arc::clone(activity))
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.requests -= 1;
        state.since = Instant::now();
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
