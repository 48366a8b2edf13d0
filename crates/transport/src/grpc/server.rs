//! Serves gRPC on the authenticated connections of a listener: HTTP/2 settings, timeouts and shutdown.

use super::body::{MessageLimits, RequestBody};
use super::read_quota::{PENDING_RESETS_MAX, ReadQuota};
use super::{connection_task, protocol, streams};
use crate::admission::Socket;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kms_platform::config::Limits;
use kms_platform::errors::{OperationError, status};
use kms_platform::tls::Connection;
use std::convert::Infallible;
use std::future::ready;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;

/// The interval between keepalive pings.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The connection is closed if a ping is not acknowledged within this time.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time the server sends GOAWAY, so that the client reconnects with its renewed certificate. If
/// the client stays, the connection closes when its certificate expires.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(3_600);

/// The response to a call in progress. Dropping it cancels the call.
pub type PendingResponse = BoxFuture<'static, Response<Body>>;

/// Handles the calls of a listener whose peers have identities of type `I`.
pub trait Handler<I>: Send + Sync + 'static {
    /// Starts a call. The future runs in the task of its connection, so it must move work that blocks or
    /// takes long to [`in_own_task`].
    fn handle(&self, peer: &I, request: Request<RequestBody>) -> PendingResponse;
}

/// Runs a call in a task of its own, so that it can run in parallel with the other calls of its connection.
pub fn in_own_task(response: PendingResponse) -> PendingResponse {
    // Dropping the set aborts the task.
    let mut task = JoinSet::new();
    task.spawn(response);
    Box::pin(async move {
        match task.join_next().await {
            Some(Ok(response)) => response,
            _ => Status::internal("the node failed during the call; see its log").into_http(),
        }
    })
}

/// Serves `connections` until `stop` is cancelled, then waits for the calls in flight. Dropping the future
/// closes all connections.
pub fn serve<I: Send + Sync + 'static>(
    mut connections: mpsc::Receiver<Connection<I, Socket>>,
    handler: Arc<dyn Handler<I>>,
    limits: &Limits,
    messages: MessageLimits,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    let limits = Arc::new(limits.clone());
    Box::pin(async move {
        let mut open = JoinSet::new();
        loop {
            let connection = tokio::select! {
                Some(connection) = connections.recv() => connection,
                Some(_) = open.join_next() => continue,
                () = stop.cancelled() => break,
            };
            let handler = Arc::clone(&handler);
            let limits = Arc::clone(&limits);
            open.spawn(serve_connection(
                connection,
                handler,
                limits,
                messages.clone(),
                stop.child_token(),
            ));
        }
        drop(connections);
        while open.join_next().await.is_some() {}
    })
}

async fn serve_connection<I: Send + Sync + 'static>(
    connection: Connection<I, Socket>,
    handler: Arc<dyn Handler<I>>,
    limits: Arc<Limits>,
    messages: MessageLimits,
    stop: CancellationToken,
) {
    let Connection { stream, identity } = connection;

    // Each connection has its own copy, so that threads do not contend for one reference count.
    let messages = Arc::new(messages);
    let stop_streams = stop.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let timeout = match protocol::check(&request) {
            Ok(timeout) => timeout,
            Err(violation) => return ready(Ok(violation.response())).left_future(),
        };

        let is_stream = streams::has_request_stream(request.uri().path());
        let is_endless = streams::is_endless(request.uri().path());
        let request = request.map(|body| RequestBody::new(body, Arc::clone(&messages), is_stream));
        let mut response = handler.handle(&identity, request);
        if is_endless {
            response = streams::end_on_stop(response, timeout, stop_streams.clone());
        }
        cancel_after(timeout, response)
            .map(Ok::<_, Infallible>)
            .right_future()
    });

    let (executor, streams) = connection_task::executor();
    let quota = ReadQuota::default();
    let connection = http2::Builder::new(executor)
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(limits.streams_per_connection_max)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_header_list_size(limits.header_bytes_max)
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .serve_connection(TokioIo::new(quota.limit(stream)), service);

    let until_closed = async {
        let mut connection = pin!(connection);
        tokio::select! {
            closed = connection.as_mut() => return closed,
            _ = tokio::time::timeout(CONNECTION_AGE_MAX, stop.cancelled()) => {}
        }
        connection.as_mut().graceful_shutdown();
        connection.await
    };
    if let Err(error) = streams.run_with(Box::pin(quota.renew_for(until_closed))).await {
        tracing::debug!(%error, "a gRPC connection has failed");
    }
}

/// Cancels a call that has no response after the caller's `grpc-timeout`.
async fn cancel_after(timeout: Option<Duration>, response: PendingResponse) -> Response<Body> {
    let Some(timeout) = timeout else {
        return response.await;
    };
    let response = tokio::time::timeout(timeout, response).await;
    response.unwrap_or_else(|_| status(&OperationError::deadline_exceeded()).into_http())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;
    use tonic::Code;

    fn code_of(response: &Response<Body>) -> Option<Code> {
        Status::from_header_map(response.headers()).map(|status| status.code())
    }

    #[tokio::test]
    async fn timeout_cancels_a_call_in_its_own_task() {
        let (held, is_released) = oneshot::channel::<()>();
        let endless = in_own_task(Box::pin(async move {
            let _held = held;
            std::future::pending().await
        }));
        let response = cancel_after(Some(Duration::from_millis(1)), endless).await;
        assert_eq!(code_of(&response), Some(Code::DeadlineExceeded));
        assert!(is_released.await.is_err());
    }

    #[tokio::test]
    async fn panic_in_a_task_of_its_own_becomes_an_error() {
        let response = in_own_task(Box::pin(async { panic!("an injected fault") })).await;
        assert_eq!(code_of(&response), Some(Code::Internal));
    }
}
