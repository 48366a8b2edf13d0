//! The ways in which a call to a proxy fails.

use kms_client::HttpError;

use super::CALLS_MAX;
use crate::ErrorName;
use crate::limits::{CALL_TIMEOUT, ERROR_MESSAGE_CHARS_MAX};

/// The reason that a call failed. Its text is for operators, and is printable ASCII of bounded length. It can
/// name internal addresses and quote the proxy, so callers of KMS must not see it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The proxy returned an error of the specification.
    #[error("the proxy returned {}{}", name.as_str(), message.as_ref().map(|text| format!(": {text}")).unwrap_or_default())]
    Proxy {
        /// The `errorName`.
        name: ErrorName,
        /// The `errorMessage`.
        message: Option<String>,
    },
    /// There is no TCP connection, or it was closed without a response.
    #[error("cannot reach the proxy: {0}")]
    Unreachable(String),
    /// One side rejected the other's certificate or TLS parameters.
    #[error("TLS with the proxy failed: {0}")]
    Tls(String),
    /// The proxy accepted the connection, but the response was not complete in time.
    #[error("the proxy did not respond within {} ms", CALL_TIMEOUT.as_millis())]
    Timeout,
    /// The response violates HTTP or the specification.
    #[error("the proxy's response is invalid: {0}")]
    InvalidResponse(String),
    /// The call was not sent, because too many are in progress.
    #[error("{CALLS_MAX} calls to the proxy are already in progress")]
    Busy,
    /// The call was not sent, because its parameters are invalid.
    #[error("{0}")]
    InvalidRequest(&'static str),
}

impl CallError {
    /// Classifies a failed request to the proxy at `address`.
    pub(super) fn from_http(error: HttpError, address: &str) -> Self {
        match error {
            HttpError::Unreachable(_) | HttpError::ConnectTimeout => {
                Self::Unreachable(printable(format!("{address}: {error}")))
            }
            HttpError::Closed => Self::Unreachable(printable(error)),
            HttpError::Tls(_) => Self::Tls(printable(error)),
            HttpError::Timeout => Self::Timeout,
            HttpError::Malformed(_) | HttpError::TooLarge(_) => Self::InvalidResponse(printable(error)),
        }
    }
}

/// Shortens text that a proxy can influence, and replaces everything but printable ASCII.
pub(super) fn printable(text: impl ToString) -> String {
    kms_text::printable(&text.to_string(), ERROR_MESSAGE_CHARS_MAX)
}
