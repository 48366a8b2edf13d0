//! What a script can learn from kmsctl's exit code: one table, shown by `kmsctl --help` and tested here.

use tonic::Code;

/// Why kmsctl ended. The numbers are part of its interface and never change.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[repr(u8)]
pub(crate) enum ExitCode {
    /// The call succeeded (a dry run: it would have).
    Ok = 0,
    /// Something unexpected: an internal error of the service, an answer nobody can read, a local file error.
    Unexpected = 1,
    /// Wrong arguments or configuration; nothing was sent.
    Usage = 2,
    /// The key, alias or node does not exist.
    NotFound = 3,
    /// The caller is not known or not allowed.
    Denied = 4,
    /// The object's state forbids it: disabled, pending deletion, exists already, changed meanwhile.
    Conflict = 5,
    /// No node answered in time, or those that did cannot serve now. A change may have happened.
    Unavailable = 6,
    /// The service refuses the request as malformed or not supported.
    Refused = 7,
    /// The ciphertext, signature, MAC, import token, imported material or backup is not right, or not of this key,
    /// algorithm and encryption context.
    BadCiphertext = 8,
    /// A limit or quota is reached.
    Limit = 9,
    /// `kmsctl status` found a problem that is more than a warning.
    Unhealthy = 10,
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
  10 `kmsctl status` found a failing problem";

impl ExitCode {
    /// The code for an AWS exception name; `None` for one that this version does not know.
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

    /// The code for a gRPC status that names no exception, or one that is not known.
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
        for code in 0..=10 {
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
