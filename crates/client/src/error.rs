//! The crate's errors. They never contain a secret.

/// The result of this crate's functions.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason why a client cannot be created, or why a call to a KMS failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The credentials or the CAs are unusable.
    #[error("{0}")]
    File(String),
    /// The KMS returned an exception.
    #[error("{text}")]
    Rejected {
        /// The exception's name.
        exception: String,
        /// Whether the KMS is throttling or has failed, so that a retry can succeed.
        is_temporary: bool,
        /// The call, the exception and its message.
        text: String,
    },
    /// The KMS cannot be reached, or its response is malformed.
    #[error("{0}")]
    Call(String),
}

/// The reason why a request got no complete response. The server can influence the text, so pass it through
/// [`kms_text::printable`] before showing it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum HttpError {
    /// The host has no address that accepts a connection.
    #[error("{0}")]
    Unreachable(String),
    /// The deadline passed before there was a TCP connection.
    #[error("the lookup or the connection timed out")]
    ConnectTimeout,
    /// One side rejected the other's certificate or TLS parameters.
    #[error("{0}")]
    Tls(String),
    /// The connection ended before the response's headers did.
    #[error("it closed the connection without a response")]
    Closed,
    /// The server accepted the connection, but the response was not complete in time.
    #[error("the response timed out")]
    Timeout,
    /// The response violates HTTP, or its body is incomplete.
    #[error("{0}")]
    Malformed(String),
    /// The response's body exceeds this number of bytes.
    #[error("the body is longer than {0} bytes")]
    TooLarge(usize),
}
