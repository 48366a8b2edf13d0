//! The reasons for rejecting a request, and the error code and status of each in both protocols.
//!
//! docs/reference/http.md has the same table for callers. The errors of operations are defined in
//! [`kms_platform::errors`], and only translated here.

use http::StatusCode;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_transport::http::BodyError;

/// AWS's message for an unknown access key, an invalid session token and a deactivated key alike.
const TOKEN_INVALID: &str = "The security token included in the request is invalid.";

/// The reason why a request is rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// A method, path or query string that the protocol does not use.
    WrongEndpoint(&'static str),
    /// No operation of the service model has this name.
    UnknownOperation,
    /// An unknown action of the query protocol: its name and the API version.
    UnknownAction(String, &'static str),
    /// The request names no operation.
    NoOperation,
    /// The body exceeds the size limit.
    TooLarge,
    /// The body did not arrive in time.
    TooSlow,
    /// The body is malformed. The message never quotes it.
    Serialization(String),
    /// The request has no Authorization header.
    Unsigned,
    /// A header that authentication needs is missing, repeated or malformed.
    Incomplete(String),
    /// The signature is not valid for this request, region or time.
    Mismatch(String),
    /// The access key is unknown or inactive, or its session token is missing or unexpected.
    UnknownClient,
    /// The operation failed, or the service rejected the call before running it.
    Operation(OperationError),
}

/// An error as it is sent to the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WireError {
    /// `__type` in JSON, `Code` in XML.
    pub(crate) code: &'static str,
    /// The HTTP status.
    pub(crate) status: StatusCode,
    /// The message. Some errors have none.
    pub(crate) message: Option<String>,
}

impl From<OperationError> for Refusal {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Unreadable(text) => Self::Serialization(text),
            error => Self::Operation(error),
        }
    }
}

impl From<BodyError> for Refusal {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::TooLarge => Self::TooLarge,
            BodyError::TooSlow => Self::TooSlow,
            BodyError::Incomplete => Self::Serialization(error.to_string()),
            BodyError::NoMemory => OperationError::Throttled(error.to_string()).into(),
        }
    }
}

impl Refusal {
    /// Returns the error for AWS JSON, with KMS's exception names.
    pub(crate) fn to_json_error(&self) -> WireError {
        let (code, status) = match self {
            Self::WrongEndpoint(_) => ("UnknownOperationException", StatusCode::NOT_FOUND),
            Self::UnknownOperation | Self::UnknownAction(..) | Self::NoOperation => {
                ("UnknownOperationException", StatusCode::BAD_REQUEST)
            }
            Self::TooLarge => ("RequestEntityTooLarge", StatusCode::PAYLOAD_TOO_LARGE),
            Self::TooSlow => ("RequestTimeout", StatusCode::REQUEST_TIMEOUT),
            Self::Serialization(_) => ("SerializationException", StatusCode::BAD_REQUEST),
            Self::Unsigned => ("MissingAuthenticationTokenException", StatusCode::BAD_REQUEST),
            Self::Incomplete(_) => ("IncompleteSignatureException", StatusCode::BAD_REQUEST),
            Self::Mismatch(_) => ("InvalidSignatureException", StatusCode::BAD_REQUEST),
            Self::UnknownClient => ("UnrecognizedClientException", StatusCode::BAD_REQUEST),
            Self::Operation(error) => (error.exception(), error.http_status()),
        };
        self.wire_error(code, status)
    }

    /// Returns the error for the query protocol, with the codes of STS and IAM.
    pub(crate) fn to_query_error(&self) -> WireError {
        let (code, status) = match self {
            Self::WrongEndpoint(_) => ("InvalidAction", StatusCode::NOT_FOUND),
            Self::UnknownOperation | Self::UnknownAction(..) => ("InvalidAction", StatusCode::BAD_REQUEST),
            Self::NoOperation => ("MissingAction", StatusCode::BAD_REQUEST),
            Self::TooLarge => ("RequestEntityTooLarge", StatusCode::PAYLOAD_TOO_LARGE),
            Self::TooSlow => ("RequestTimeout", StatusCode::REQUEST_TIMEOUT),
            Self::Serialization(_) => ("MalformedQueryString", StatusCode::BAD_REQUEST),
            Self::Unsigned => ("MissingAuthenticationToken", StatusCode::FORBIDDEN),
            Self::Incomplete(_) => ("IncompleteSignature", StatusCode::BAD_REQUEST),
            Self::Mismatch(_) => ("SignatureDoesNotMatch", StatusCode::FORBIDDEN),
            Self::UnknownClient => ("InvalidClientTokenId", StatusCode::FORBIDDEN),
            Self::Operation(error) => error.identity_code(),
        };
        self.wire_error(code, status)
    }

    fn wire_error(&self, code: &'static str, status: StatusCode) -> WireError {
        let message = match self {
            Self::WrongEndpoint(text) => Some((*text).to_owned()),
            Self::UnknownOperation => None,
            Self::UnknownAction(name, version) => {
                let name: String = name.chars().take(64).collect();
                Some(format!("Could not find operation {name} for version {version}"))
            }
            Self::Operation(OperationError::Kms(KmsError::InvalidMarker)) if code == "InvalidInput" => {
                Some("Invalid Marker.".to_owned())
            }
            Self::NoOperation => Some("The request does not specify an operation.".to_owned()),
            Self::TooLarge => Some(BodyError::TooLarge.to_string()),
            Self::TooSlow => Some(BodyError::TooSlow.to_string()),
            Self::Unsigned => Some("Missing Authentication Token".to_owned()),
            Self::Serialization(text) | Self::Incomplete(text) | Self::Mismatch(text) => Some(text.clone()),
            Self::UnknownClient => Some(TOKEN_INVALID.to_owned()),
            Self::Operation(error) => error.message(),
        };
        WireError {
            code,
            status,
            message,
        }
    }

    /// Returns the `reason` label for metrics.
    pub(crate) const fn reason(&self) -> &'static str {
        match self {
            Self::WrongEndpoint(_) | Self::UnknownOperation | Self::UnknownAction(..) | Self::NoOperation => {
                "operation"
            }
            Self::TooLarge | Self::TooSlow => "limit",
            Self::Serialization(_) => "body",
            Self::Unsigned | Self::Incomplete(_) | Self::Mismatch(_) | Self::UnknownClient => "signature",
            Self::Operation(_) => "service",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text() -> String {
        "why".to_owned()
    }

    /// Checks each row of the error table in docs/reference/http.md.
    #[test]
    fn error_codes_and_statuses_match_the_documented_table() {
        let rows = [
            (
                OperationError::SessionExpired.into(),
                ("ExpiredTokenException", 400),
                ("ExpiredToken", 403),
            ),
            (
                Refusal::WrongEndpoint("x"),
                ("UnknownOperationException", 404),
                ("InvalidAction", 404),
            ),
            (
                Refusal::UnknownOperation,
                ("UnknownOperationException", 400),
                ("InvalidAction", 400),
            ),
            (
                Refusal::NoOperation,
                ("UnknownOperationException", 400),
                ("MissingAction", 400),
            ),
            (
                Refusal::TooLarge,
                ("RequestEntityTooLarge", 413),
                ("RequestEntityTooLarge", 413),
            ),
            (Refusal::TooSlow, ("RequestTimeout", 408), ("RequestTimeout", 408)),
            (
                Refusal::Serialization(text()),
                ("SerializationException", 400),
                ("MalformedQueryString", 400),
            ),
            (
                Refusal::Unsigned,
                ("MissingAuthenticationTokenException", 400),
                ("MissingAuthenticationToken", 403),
            ),
            (
                Refusal::Incomplete(text()),
                ("IncompleteSignatureException", 400),
                ("IncompleteSignature", 400),
            ),
            (
                Refusal::Mismatch(text()),
                ("InvalidSignatureException", 400),
                ("SignatureDoesNotMatch", 403),
            ),
            (
                Refusal::UnknownClient,
                ("UnrecognizedClientException", 400),
                ("InvalidClientTokenId", 403),
            ),
            (
                OperationError::from(KmsError::AccessDenied(text())).into(),
                ("AccessDeniedException", 400),
                ("AccessDenied", 403),
            ),
            (
                OperationError::from(KmsError::AccessKeyEnded).into(),
                ("UnrecognizedClientException", 400),
                ("InvalidClientTokenId", 403),
            ),
            (
                OperationError::from(KmsError::Validation(text())).into(),
                ("ValidationException", 400),
                ("ValidationError", 400),
            ),
            (
                OperationError::Throttled(text()).into(),
                ("ThrottlingException", 400),
                ("Throttling", 400),
            ),
            (
                OperationError::Unavailable(text()).into(),
                ("DependencyTimeoutException", 500),
                ("ServiceUnavailable", 503),
            ),
            (
                OperationError::from(KmsError::Internal(text())).into(),
                ("KMSInternalException", 500),
                ("InternalFailure", 500),
            ),
        ];
        let documented = include_str!("../../../docs/reference/http.md");
        for (refusal, json, xml) in rows {
            let (to_json_error, to_query_error) = (refusal.to_json_error(), refusal.to_query_error());
            assert_eq!(
                (to_json_error.code, to_json_error.status.as_u16()),
                json,
                "{refusal:?}"
            );
            assert_eq!(
                (to_query_error.code, to_query_error.status.as_u16()),
                xml,
                "{refusal:?}"
            );
            assert_eq!(to_json_error.message, to_query_error.message);
            let row = format!("| {} {} | {} {} |", json.0, json.1, xml.0, xml.1);
            assert!(documented.contains(&row), "docs/reference/http.md lacks {row}");
        }
    }

    #[test]
    fn deactivated_and_unknown_keys_get_the_same_error() {
        let ended = Refusal::from(OperationError::from(KmsError::AccessKeyEnded));
        assert_eq!(ended.to_json_error(), Refusal::UnknownClient.to_json_error());
        assert_eq!(ended.to_query_error(), Refusal::UnknownClient.to_query_error());
    }
}
