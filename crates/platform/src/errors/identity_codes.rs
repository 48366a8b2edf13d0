//! The error codes of IAM and STS, which differ from the exceptions of KMS.

use super::OperationError;
use http::StatusCode;

impl OperationError {
    /// Returns the code and the status with which IAM and STS report this error.
    pub fn identity_code(&self) -> (&'static str, StatusCode) {
        match self {
            Self::Unreadable(_) => ("MalformedQueryString", StatusCode::BAD_REQUEST),
            Self::Throttled(_) => ("Throttling", StatusCode::BAD_REQUEST),
            Self::Token(refused) => (refused.code(), StatusCode::BAD_REQUEST),
            _ => match self.exception() {
                "AccessDeniedException" => ("AccessDenied", StatusCode::FORBIDDEN),
                "UnrecognizedClientException" => ("InvalidClientTokenId", StatusCode::FORBIDDEN),
                "ExpiredTokenException" => ("ExpiredToken", StatusCode::FORBIDDEN),
                "ValidationException" => ("ValidationError", StatusCode::BAD_REQUEST),
                "PackedPolicyTooLarge" => ("PackedPolicyTooLarge", StatusCode::BAD_REQUEST),
                "InvalidParameterValue" => ("InvalidParameterValue", StatusCode::BAD_REQUEST),
                // The following codes are IAM's.
                "NotFoundException" => ("NoSuchEntity", StatusCode::NOT_FOUND),
                "AlreadyExistsException" => ("EntityAlreadyExists", StatusCode::CONFLICT),
                "ConflictException" if self.needs_home_region() => {
                    ("UnmodifiableEntity", StatusCode::BAD_REQUEST)
                }
                "UnmodifiableEntity" => ("UnmodifiableEntity", StatusCode::BAD_REQUEST),
                "ConflictException" => ("DeleteConflict", StatusCode::CONFLICT),
                "LimitExceededException" => ("LimitExceeded", StatusCode::CONFLICT),
                "MalformedPolicyDocumentException" => ("MalformedPolicyDocument", StatusCode::BAD_REQUEST),
                "TagException" | "InvalidMarkerException" => ("InvalidInput", StatusCode::BAD_REQUEST),
                "UnsupportedOperationException" => ("NotSupportedService", StatusCode::BAD_REQUEST),
                "KMSInternalException" => ("InternalFailure", StatusCode::INTERNAL_SERVER_ERROR),
                _ => ("ServiceUnavailable", StatusCode::SERVICE_UNAVAILABLE),
            },
        }
    }
}
