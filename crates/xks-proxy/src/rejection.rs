//! Converts the server's errors to those of the XKS proxy API.

use kms_platform::errors::OperationError;
use kms_transport::http::BodyError;
use kms_xks::ErrorName;
use kms_xks::proxy::{REQUEST_BYTES_MAX, Rejection};

/// The error for a body that could not be read.
pub(crate) fn of_body(error: BodyError) -> Rejection {
    match error {
        BodyError::TooLarge => Rejection::new(
            ErrorName::UnsupportedOperation,
            format!("the request body exceeds {REQUEST_BYTES_MAX} bytes"),
        ),
        BodyError::NoMemory => Rejection::new(ErrorName::Throttling, error.to_string()),
        BodyError::TooSlow | BodyError::Incomplete => Rejection::new(
            ErrorName::AuthenticationFailed,
            "the request body was incomplete or arrived too slowly, so its signature cannot be verified",
        ),
    }
}

/// The error for a failed linearizable read.
pub(crate) fn of_read(error: OperationError) -> Rejection {
    match error {
        OperationError::Throttled(_) => of_call(error),
        _ => Rejection::new(ErrorName::DependencyTimeout, error.to_string()),
    }
}

/// The error for a call that failed after the state was read.
pub(crate) fn of_call(error: OperationError) -> Rejection {
    let name = match (&error, error.exception()) {
        // The state was read, so the failed dependency is the audit trail.
        (OperationError::Unavailable(_), _) => ErrorName::Internal,
        (_, "ValidationException") => ErrorName::Validation,
        (_, "DisabledException" | "KMSInvalidStateException" | "KeyUnavailableException") => {
            ErrorName::InvalidState
        }
        (_, "InvalidCiphertextException") => ErrorName::InvalidCiphertext,
        (_, "InvalidKeyUsageException") => ErrorName::InvalidKeyUsage,
        (_, "AccessDeniedException") => ErrorName::AccessDenied,
        (_, "NotFoundException") => ErrorName::KeyNotFound,
        (_, "ThrottlingException") => ErrorName::Throttling,
        (_, "UnsupportedOperationException") => ErrorName::UnsupportedOperation,
        (_, "DependencyTimeoutException") => ErrorName::DependencyTimeout,
        _ => ErrorName::Internal,
    };
    Rejection::new(name, error.to_string())
}
