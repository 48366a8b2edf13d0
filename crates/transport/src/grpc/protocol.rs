//! Rejects HTTP/2 requests that are not gRPC calls with protobuf messages.

use super::metadata::{
    TIMEOUT, {self},
};
use http::header::{ALLOW, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;

/// The way in which a request violates the specification of gRPC over HTTP/2.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum Violation {
    #[error("this is a gRPC listener, and gRPC calls must use the method POST")]
    Method,
    #[error("this is a gRPC listener, and content-type must be application/grpc or application/grpc+proto")]
    ContentType,
    #[error("grpc-timeout must be 1 to 8 digits and one of the units H, M, S, m, u and n")]
    Timeout,
}

impl Violation {
    /// Builds the response. It has an HTTP error status, because other clients would take 200 for a success.
    pub(super) fn response(self) -> Response<Body> {
        let mut response = Status::internal(self.to_string()).into_http();
        *response.status_mut() = match self {
            Self::Method => StatusCode::METHOD_NOT_ALLOWED,
            Self::ContentType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::Timeout => StatusCode::BAD_REQUEST,
        };
        response
            .headers_mut()
            .insert(ALLOW, HeaderValue::from_static("POST"));
        response
    }
}

/// Checks the head of a request, and returns its `grpc-timeout`, if it has one.
pub(super) fn check<B>(request: &Request<B>) -> Result<Option<Duration>, Violation> {
    if request.method() != Method::POST {
        return Err(Violation::Method);
    }
    if !request.headers().get(CONTENT_TYPE).is_some_and(is_protobuf) {
        return Err(Violation::ContentType);
    }
    let Some(value) = request.headers().get(&TIMEOUT) else {
        return Ok(None);
    };
    let timeout = value.to_str().ok().and_then(metadata::timeout);
    timeout.map(Some).ok_or(Violation::Timeout)
}

fn is_protobuf(content_type: &HeaderValue) -> bool {
    let Some(rest) = content_type.as_bytes().strip_prefix(b"application/grpc") else {
        return false;
    };
    let parameters = rest.strip_prefix(b"+proto").unwrap_or(rest);
    matches!(parameters.trim_ascii_start(), [] | [b';', ..])
}
