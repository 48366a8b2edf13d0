//! The protocol side of Concord's own proxy: parses requests, verifies their signatures and encodes responses.
//!
//! It performs no IO and knows nothing about keys. A request is checked in this order: path, signature, body.

mod request;
mod route;
mod signature;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use serde::Serialize;
use zeroize::Zeroizing;

pub use request::{KeyRequest, check_health_request};
pub use route::{PathPrefix, Route, uri_path};
pub use signature::PresentedSignature;

use crate::ErrorName;
use crate::limits::ERROR_MESSAGE_CHARS_MAX;
use crate::messages::ErrorResponse;

/// The longest request body. The largest request that the specification requires has about 21 KiB, and the
/// rest is for members that later versions of KMS may add.
pub const REQUEST_BYTES_MAX: usize = 64 << 10;

/// More than the largest response, so that the buffer is never reallocated with a plaintext in it.
const RESPONSE_BYTES: usize = 8 << 10;

/// An error response. The message never contains a plaintext or a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    /// The error's name, which determines the HTTP status.
    pub name: ErrorName,
    /// The cause, in printable ASCII. AWS KMS writes it to CloudWatch Logs.
    pub message: String,
}

impl Rejection {
    /// Creates an error, and restricts `message` to the length and characters that the specification allows.
    pub fn new(name: ErrorName, message: impl AsRef<str>) -> Self {
        let printable = |letter| if matches!(letter, ' '..='~') { letter } else { '?' };
        let message = message.as_ref().chars().take(ERROR_MESSAGE_CHARS_MAX);
        Self {
            name,
            message: message.map(printable).collect(),
        }
    }

    /// Encodes the error.
    pub fn into_response(self) -> Response<Bytes> {
        let mut response = json_response(&ErrorResponse {
            error_name: self.name.as_str().to_owned(),
            error_message: Some(self.message).filter(|message| !message.is_empty()),
        });
        *response.status_mut() =
            StatusCode::from_u16(self.name.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        response
    }
}

/// Encodes one of the [messages](crate::messages) with status 200. The body is zeroized when it is dropped.
pub fn json_response(message: &impl Serialize) -> Response<Bytes> {
    let mut json = Zeroizing::new(Vec::with_capacity(RESPONSE_BYTES));
    // Every message can be serialized, and writing to a `Vec` cannot fail.
    let _ = serde_json::to_writer(&mut *json, message);
    let mut response = Response::new(Bytes::from_owner(json));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
