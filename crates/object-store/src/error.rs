//! The crate's error type, and the translation of S3 error responses.

use std::fmt::Display;
use std::io;

/// The most characters of a server's or a library's text that an error quotes.
const QUOTED_CHARACTERS_MAX: usize = 300;

const CHECK_ENDPOINT: &str = "check that object_store.endpoint is an S3 server";

/// The result of this crate's functions.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The kinds of failure that callers distinguish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The object does not exist, although its bucket or folder does.
    NotFound,
    /// Another object has this name.
    AlreadyExists,
    /// The object or the response exceeds the caller's limit.
    TooLarge,
    /// The object exists, but is in a storage class from which it must be retrieved before it can be read.
    Cold,
    /// The credentials were rejected, or lack a permission.
    Denied,
    /// The server or the mount did not respond, or is temporarily unable to serve.
    Unreachable,
    /// A name, a setting or a file that the settings name cannot be used.
    Invalid,
    /// Any other failure.
    Other,
}

/// The reason why a store cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    status: Option<u16>,
    message: String,
}

impl Error {
    /// Returns the kind of the failure.
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Describes an S3 error response. It quotes only the code and the message, because other elements of the
    /// body can repeat the request's session token.
    pub fn from_response(status: u16, body: &str) -> Self {
        let code = element(body, "Code");
        let status = usual_status(code).unwrap_or(status);
        let (kind, advice) = classify(status, code, body);
        let reason = match (code, element(body, "Message").trim_end_matches('.')) {
            ("", _) => format!("HTTP status {status}"),
            (code, "") => printable(code),
            (code, message) => printable(&format!("{code}: {message}")),
        };
        let separator = if advice.is_empty() { "" } else { "; " };
        Self {
            kind,
            status: Some(status),
            message: format!("the server responded with {reason}{separator}{advice}"),
        }
    }

    /// Returns an error of the kind [`ErrorKind::Cold`], with a caller's own advice.
    pub fn cold(message: String) -> Self {
        Self::new(ErrorKind::Cold, message)
    }

    /// Whether a write may have failed because the object exists. A bucket whose objects can never be
    /// replaced may deny the write before it evaluates `If-None-Match`.
    pub(crate) const fn may_be_conflict(&self) -> bool {
        matches!(self.kind, ErrorKind::AlreadyExists | ErrorKind::Denied) || matches!(self.status, Some(409))
    }

    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            status: None,
            message: message.into(),
        }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(ErrorKind::Invalid, message.to_string())
    }

    pub(crate) fn malformed(reason: &str) -> Self {
        let message = format!(
            "the server's response is not valid ({}); {CHECK_ENDPOINT}",
            printable(reason)
        );
        Self::new(ErrorKind::Other, message)
    }

    pub(crate) fn incomplete_listing(reason: &str) -> Self {
        let message = format!(
            "the listing is incomplete, because the server {reason}; the server must support ListObjectsV2"
        );
        Self::new(ErrorKind::Other, message)
    }

    pub(crate) fn already_exists() -> Self {
        Self::new(ErrorKind::AlreadyExists, "another object has this name")
    }

    pub(crate) fn too_large(bytes_max: u64) -> Self {
        Self::new(
            ErrorKind::TooLarge,
            format!("it is larger than {bytes_max} bytes"),
        )
    }

    /// Returns the HTTP status, if the error is a server's response.
    pub(crate) const fn status(&self) -> Option<u16> {
        self.status
    }

    /// Puts the operation that failed before the cause.
    pub(crate) fn during(self, verb: &str, subject: impl Display) -> Self {
        Self {
            message: format!("cannot {verb} {subject}: {}", self.message),
            ..self
        }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        let kind = match error.kind() {
            io::ErrorKind::NotFound => ErrorKind::NotFound,
            io::ErrorKind::PermissionDenied => ErrorKind::Denied,
            _ => ErrorKind::Other,
        };
        Self::new(kind, error.to_string())
    }
}

/// Returns the usual HTTP status of the error codes that also arrive with another one, such as 200.
fn usual_status(code: &str) -> Option<u16> {
    match code {
        "NoSuchUpload" => Some(404),
        "PreconditionFailed" => Some(412),
        "InternalError" => Some(500),
        "NotImplemented" => Some(501),
        "ServiceUnavailable" | "SlowDown" => Some(503),
        _ => None,
    }
}

/// Returns the kind of an error response, and what an operator should check.
fn classify(status: u16, code: &str, body: &str) -> (ErrorKind, &'static str) {
    match (status, code) {
        (_, "NoSuchKey") => (ErrorKind::NotFound, ""),
        (_, "InvalidObjectState") => (ErrorKind::Cold, "retrieve the object from cold storage"),
        (_, "NoSuchBucket") => (ErrorKind::Other, "create the bucket, or correct its name"),
        (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken" | "ExpiredToken") => (
            ErrorKind::Denied,
            "check the access key in object_store.credentials_file",
        ),
        (_, "RequestTimeTooSkewed") => (ErrorKind::Denied, "check this machine's clock"),
        (_, "AuthorizationHeaderMalformed") | (300..=399, _) => (
            ErrorKind::Other,
            "check object_store.region and object_store.endpoint",
        ),
        (401 | 403, _) => (ErrorKind::Denied, "check the permissions of the access key"),
        (412, _) => (ErrorKind::AlreadyExists, ""),
        (_, "RequestTimeout" | "ConditionalRequestConflict") | (408 | 429 | 500 | 502..=504, _) => {
            (ErrorKind::Unreachable, "")
        }
        (400 | 501, _) if body.to_ascii_lowercase().contains("x-amz-checksum") => {
            (ErrorKind::Other, "check object_store.send_checksums")
        }
        (_, "") => (ErrorKind::Other, CHECK_ENDPOINT),
        _ => (ErrorKind::Other, ""),
    }
}

/// Returns the text of the first XML element called `name`, or nothing.
pub(crate) fn element<'a>(body: &'a str, name: &str) -> &'a str {
    let rest = body.split_once(&format!("<{name}>")).unwrap_or_default().1;
    rest.split_once('<').unwrap_or_default().0.trim()
}

/// Shortens foreign text, and replaces everything but printable ASCII.
pub(crate) fn printable(text: &str) -> String {
    kms_text::printable(text, QUOTED_CHARACTERS_MAX)
}

/// Iterates over an error and its causes, outermost first.
pub(crate) fn causes<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}
