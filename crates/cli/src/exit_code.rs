//! The exit codes of kmsctl, and their mapping from AWS exceptions and gRPC codes.

use tonic::Code;

/// The exit code of the process. Scripts rely on the numbers, so they never change.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[repr(u8)]
pub(crate) enum ExitCode {
    /// The request succeeded, or a dry run found that it would.
    Ok = 0,
    /// An internal error of the service, an unreadable response, or a local file error.
    Unexpected = 1,
    /// The arguments or the configuration are invalid. Nothing was sent.
    Usage = 2,
    /// The key, alias or node does not exist.
    NotFound = 3,
    /// The caller is not authenticated or not authorized.
    Denied = 4,
    /// The resource's state does not allow the request: it is disabled, is pending deletion, already exists,
    /// or was changed concurrently.
    Conflict = 5,
    /// No node responded in time, or none could serve the request. A change may have been applied.
    Unavailable = 6,
    /// The service rejected the request as malformed or unsupported.
    Refused = 7,
    /// A ciphertext, signature, MAC, import token, imported material or backup is invalid, or belongs to
    /// another key, algorithm or encryption context.
    BadCiphertext = 8,
    /// A limit or quota was exceeded.
    Limit = 9,
    /// `kmsctl status` found a problem that is more than a warning, or the readiness report has findings.
    Unhealthy = 10,
    /// `kmsctl batch` has a result for every line, but some are errors.
    LinesFailed = 11,
    /// `kmsctl batch` was stopped by SIGINT or SIGTERM. Shells report SIGINT with the same number.
    Interrupted = 130,
}

/// The table shown at the end of `kmsctl --help`.
pub(crate) const HELP: &str = "\
Exit codes:
  0  success, or a dry run that would have succeeded
  1  unexpected error: internal error, unreadable response or local file error
  2  invalid arguments or configuration; nothing was sent
  3  not found
  4  access denied, or not authenticated
  5  conflict: the state of the key or region does not allow the request
  6  unavailable or timed out; a change may have been applied
  7  malformed or unsupported request
  8  invalid ciphertext, signature, MAC, import token, imported material or backup, or one that belongs to
     another key, algorithm or encryption context
  9  a limit or quota was exceeded
  10 `kmsctl status` found a failing problem, or `kmsctl disaster readiness` has findings
  11 `kmsctl batch` processed all lines, but some of them failed
  130 `kmsctl batch` was interrupted";

impl ExitCode {
    /// Returns the exit code for an AWS exception name, or `None` if this version does not know the name.
    pub(crate) fn from_exception(name: &str) -> Option<Self> {
        Some(match name {
            "NotFoundException" | "CustomKeyStoreNotFoundException" => Self::NotFound,
            "AccessDeniedException"
            | "UnrecognizedClientException"
            | "InvalidGrantTokenException"
            | "MissingAuthenticationTokenException" => Self::Denied,
            "DisabledException"
            | "KMSInvalidStateException"
            | "AlreadyExistsException"
            | "ConflictException"
            | "CustomKeyStoreInvalidStateException" => Self::Conflict,
            "KeyUnavailableException" | "DependencyTimeoutException" | "ServiceUnavailableException" => {
                Self::Unavailable
            }
            "ValidationException"
            | "UnsupportedOperationException"
            | "InvalidArnException"
            | "InvalidAliasNameException"
            | "InvalidGrantIdException"
            | "InvalidMarkerException"
            | "InvalidKeyUsageException"
            | "MalformedPolicyDocumentException"
            | "TagException" => Self::Refused,
            "InvalidCiphertextException"
            | "IncorrectKeyException"
            | "KMSInvalidSignatureException"
            | "KMSInvalidMacException"
            | "IncorrectKeyMaterialException"
            | "InvalidImportTokenException"
            | "ExpiredImportTokenException" => Self::BadCiphertext,
            "LimitExceededException" | "ThrottlingException" => Self::Limit,
            "DryRunOperationException" => Self::Ok,
            "KMSInternalException" => Self::Unexpected,
            _ => return None,
        })
    }

    /// Returns the exit code for a gRPC status that carries no known exception name.
    pub(crate) fn from_grpc_code(code: Code) -> Self {
        match code {
            Code::Ok => Self::Ok,
            Code::NotFound => Self::NotFound,
            Code::PermissionDenied | Code::Unauthenticated => Self::Denied,
            Code::FailedPrecondition | Code::AlreadyExists | Code::Aborted => Self::Conflict,
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => Self::Unavailable,
            Code::InvalidArgument | Code::OutOfRange | Code::Unimplemented => Self::Refused,
            Code::ResourceExhausted => Self::Limit,
            Code::Unknown | Code::Internal | Code::DataLoss => Self::Unexpected,
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::{ExitCode, HELP};

    #[test]
    fn every_exit_code_is_in_the_help() {
        for code in (0..=11).chain([130]) {
            assert!(
                HELP.lines().any(|line| line.starts_with(&format!("  {code} "))),
                "{code}"
            );
        }
    }

    #[test]
    fn exceptions_map_to_their_exit_codes() {
        assert_eq!(
            ExitCode::from_exception("NotFoundException"),
            Some(ExitCode::NotFound)
        );
        assert_eq!(
            ExitCode::from_exception("AccessDeniedException"),
            Some(ExitCode::Denied)
        );
        assert_eq!(
            ExitCode::from_exception("DisabledException"),
            Some(ExitCode::Conflict)
        );
        assert_eq!(
            ExitCode::from_exception("KeyUnavailableException"),
            Some(ExitCode::Unavailable)
        );
        assert_eq!(
            ExitCode::from_exception("ValidationException"),
            Some(ExitCode::Refused)
        );
        assert_eq!(
            ExitCode::from_exception("InvalidCiphertextException"),
            Some(ExitCode::BadCiphertext)
        );
        assert_eq!(
            ExitCode::from_exception("LimitExceededException"),
            Some(ExitCode::Limit)
        );
        assert_eq!(
            ExitCode::from_exception("KMSInternalException"),
            Some(ExitCode::Unexpected)
        );
        assert_eq!(ExitCode::from_exception("SomethingNewException"), None);
    }

    #[test]
    fn verification_failures_share_one_exit_code() {
        for name in [
            "InvalidCiphertextException",
            "IncorrectKeyException",
            "KMSInvalidSignatureException",
            "KMSInvalidMacException",
            "IncorrectKeyMaterialException",
            "InvalidImportTokenException",
            "ExpiredImportTokenException",
        ] {
            assert_eq!(
                ExitCode::from_exception(name),
                Some(ExitCode::BadCiphertext),
                "{name}"
            );
        }
    }

    #[test]
    fn grpc_codes_map_to_their_exit_codes() {
        assert_eq!(ExitCode::from_grpc_code(Code::Unavailable), ExitCode::Unavailable);
        assert_eq!(ExitCode::from_grpc_code(Code::Unauthenticated), ExitCode::Denied);
        assert_eq!(ExitCode::from_grpc_code(Code::NotFound), ExitCode::NotFound);
        assert_eq!(ExitCode::from_grpc_code(Code::Internal), ExitCode::Unexpected);
    }
}
