//! The calls that stay open for as long as their caller wants.

use super::server::PendingResponse;
use bytes::Bytes;
use futures_util::stream;
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use kms_platform::errors::{OperationError, status};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;

const WATCH: &str = "/grpc.health.v1.Health/Watch";
const REFLECTION: [&str; 2] = [
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];
const READ_VOTES: &str = "/concord.kms.internal.raft.v1.RaftInternal/ReadVotes";

/// Whether the request of the method at `path` is a stream of messages.
pub(super) fn has_request_stream(path: &str) -> bool {
    path == READ_VOTES || REFLECTION.contains(&path)
}

/// Whether the response of the method at `path` is an endless stream.
pub(super) fn is_endless(path: &str) -> bool {
    path == WATCH || REFLECTION.contains(&path)
}

/// Ends a streamed response after the caller's timeout, or when the listener stops. Messages that are ready
/// are sent first, so that a health watcher learns of a shutdown.
pub(super) fn end_on_stop(
    response: PendingResponse,
    timeout: Option<Duration>,
    stop: CancellationToken,
) -> PendingResponse {
    let end = Box::pin(tokio::time::timeout(
        timeout.unwrap_or(Duration::MAX),
        stop.cancelled_owned(),
    ));
    Box::pin(async move {
        response.await.map(|body| {
            // An immediate error is complete with its headers.
            if http_body::Body::is_end_stream(&body) {
                return body;
            }
            Body::new(StreamBody::new(stream::unfold(
                Some((body, end)),
                |open| async move {
                    let (mut body, mut end) = open?;
                    tokio::select! {
                        biased;
                        frame = body.frame() => Some((frame?, Some((body, end)))),
                        stopped = &mut end => Some((last_frame(stopped.is_ok()), None)),
                    }
                },
            )))
        })
    })
}

fn last_frame(has_stopped: bool) -> Result<Frame<Bytes>, Status> {
    let error = if has_stopped {
        OperationError::Unavailable("the listener is closing; connect again".to_owned())
    } else {
        OperationError::deadline_exceeded()
    };
    let mut trailers = HeaderMap::new();
    status(&error).add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}
