//! The error type of operations, and its mapping to AWS exceptions, gRPC statuses and HTTP statuses. No other
//! part of the server chooses the status of an operation.

mod cause;
mod identity_codes;
mod raft;
mod token;

pub use cause::Cause;
pub use token::TokenError;

use kms_crypto::{CryptoError, Fault};
use kms_domain::KmsError;
use kms_domain::vocabulary::{KeyArn, KeyStoreException, RegionName};
use kms_kmip::Reason;
use kms_proto::admin_access::HOME_REGION_KEY;
use kms_proto::protocol_text::CAUSE_KEY;
use std::collections::HashMap;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// `google.rpc.ErrorInfo.domain` of every error of this service.
pub const ERROR_DOMAIN: &str = "kms.concord";

/// The reason that an operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OperationError {
    /// An error that the domain layer defines. KMS, IAM, STS and admin operations all return these.
    #[error(transparent)]
    Kms(#[from] KmsError),
    /// An error of the domain layer with a typed cause.
    #[error("{0}")]
    Caused(KmsError, Cause),
    /// A KMIP request is invalid, or its object does not allow it.
    #[error(transparent)]
    Kmip(#[from] kms_kmip::Failure),
    /// The request names a key policy other than `default`.
    #[error("No such policy exists")]
    NoSuchPolicy,
    /// An alias was passed to an operation that requires a key id or key ARN.
    #[error("Key Aliases are not supported for this operation.")]
    AliasAsKey,
    /// UpdatePrimaryRegion was called on a replica. Holds the replica's ARN and the primary's region.
    #[error("{0} is a multi-Region replica key; its primary key is in {1}.")]
    NotPrimary(KeyArn, RegionName),
    /// The grant id is malformed.
    #[error("Invalid grant id: expected 64 hexadecimal digits.")]
    InvalidGrantId,
    /// The grant token is malformed, was altered, or was not issued by this region.
    #[error("The grant token is not valid.")]
    InvalidGrantToken,
    /// A session policy is too long, or the session's policies and tags do not fit into its token.
    #[error("The session's policies and tags are too long.")]
    SessionTooLarge,
    /// An STS parameter is well-formed but not acceptable, such as a duplicate session tag.
    #[error("{0}")]
    InvalidParameterValue(String),
    /// A request, or an item of a batch, cannot be decoded. The message never quotes it.
    #[error("{0}")]
    Unreadable(String),
    /// The session has expired. On this error, clients obtain new credentials.
    #[error("The security token included in the request is expired")]
    SessionExpired,
    /// The web identity token was rejected.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// A service-linked role cannot be changed in this way.
    #[error("{0}")]
    UnmodifiableEntity(String),
    /// An error specific to CloudTrail's LookupEvents: the exception name and the message.
    #[error("{1}")]
    CloudTrail(&'static str, String),
    /// The prefix `alias/aws/` is reserved for services.
    #[error("The alias name for a customer managed CMK cannot begin with alias/aws/.")]
    ReservedAlias,
    /// The request had no effect and can be retried. For example, there is no leader or quorum, the node is
    /// not ready, a disk is full, the audit trail cannot be written, or concurrent changes conflicted.
    #[error("{0}")]
    Unavailable(String),
    /// The caller's or the server's deadline passed, or another node or region did not respond. A change
    /// might still take effect, and it is safe to retry it with the same request id.
    #[error("{0}")]
    Timeout(String),
    /// The caller cancelled the call or disconnected. Only the audit trail and the metrics see this error.
    #[error("The caller left before the call had an outcome.")]
    Cancelled,
    /// A change was proposed and its outcome is unknown, or it was committed and this node could not read or
    /// audit the result. It is safe to retry it with the same request id.
    #[error("{0}")]
    Unknown(String),
    /// A change is committed in this region, but too few other regions have acknowledged it to survive the
    /// loss of this one.
    #[error("{0}")]
    Unconfirmed(String),
    /// A rate limit was exceeded, or the node has no capacity for the request, for example because a queue is
    /// full.
    #[error("{0}")]
    Throttled(String),
}

impl OperationError {
    /// Returns the error with which a node turns callers away while it cannot serve.
    pub fn outage(reason: &str) -> Self {
        Self::Unavailable(format!(
            "this node has been unable to serve for several seconds, so try another node: {reason}"
        ))
    }

    /// Returns the error of a call that has missed its deadline.
    pub fn deadline_exceeded() -> Self {
        Self::Timeout("the request did not complete before its deadline".into())
    }

    /// The name of the corresponding AWS exception.
    pub const fn exception(&self) -> &'static str {
        match self {
            Self::Kms(error) | Self::Caused(error, _) => error.exception(),
            Self::Kmip(failure) => failure.reason.name(),
            Self::NoSuchPolicy => "NotFoundException",
            Self::AliasAsKey => "InvalidArnException",
            Self::NotPrimary(..) => "KMSInvalidStateException",
            Self::InvalidGrantId => "InvalidGrantIdException",
            Self::InvalidGrantToken => "InvalidGrantTokenException",
            Self::SessionTooLarge => "PackedPolicyTooLarge",
            Self::InvalidParameterValue(_) => "InvalidParameterValue",
            Self::Unreadable(_) => "SerializationException",
            Self::UnmodifiableEntity(_) => "UnmodifiableEntity",
            Self::SessionExpired => "ExpiredTokenException",
            Self::Token(refused) => refused.code(),
            Self::CloudTrail(exception, _) => exception,
            Self::ReservedAlias => "NotAuthorizedException",
            Self::Unavailable(_) | Self::Timeout(_) | Self::Unknown(_) | Self::Unconfirmed(_) => {
                "DependencyTimeoutException"
            }
            Self::Throttled(_) => "ThrottlingException",
            Self::Cancelled => "RequestCancelledException",
        }
    }

    /// Whether the request must be handled by the identity's home region instead.
    pub const fn needs_home_region(&self) -> bool {
        matches!(self, Self::Kms(KmsError::NotHomeRegion(..)))
    }

    /// The gRPC status code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Kms(error) | Self::Caused(error, _) => kms_code(error),
            Self::Kmip(failure) => match failure.reason {
                Reason::GeneralFailure => Code::Unavailable,
                Reason::ItemNotFound => Code::NotFound,
                _ => Code::InvalidArgument,
            },
            Self::NoSuchPolicy => Code::NotFound,
            Self::AliasAsKey
            | Self::InvalidGrantId
            | Self::InvalidGrantToken
            | Self::SessionTooLarge
            | Self::InvalidParameterValue(_)
            | Self::Unreadable(_)
            | Self::CloudTrail(..) => Code::InvalidArgument,
            Self::NotPrimary(..) | Self::UnmodifiableEntity(_) => Code::FailedPrecondition,
            Self::ReservedAlias => Code::PermissionDenied,
            Self::Token(_) | Self::SessionExpired => Code::Unauthenticated,
            Self::Unavailable(_) => Code::Unavailable,
            Self::Timeout(_) | Self::Unconfirmed(_) => Code::DeadlineExceeded,
            Self::Cancelled => Code::Cancelled,
            Self::Unknown(_) => Code::Unknown,
            Self::Throttled(_) => Code::ResourceExhausted,
        }
    }

    /// The HTTP status: 500 for service faults, and 400 for everything else, including throttling and denied
    /// access.
    pub fn http_status(&self) -> http::StatusCode {
        match self.exception() {
            "KMSInternalException" | "DependencyTimeoutException" | "KeyUnavailableException" => {
                http::StatusCode::INTERNAL_SERVER_ERROR
            }
            _ => http::StatusCode::BAD_REQUEST,
        }
    }

    /// The message for callers. It is `None` where AWS sends none, so that the cause of a cryptographic
    /// failure is not revealed.
    pub fn message(&self) -> Option<String> {
        Some(self.to_string()).filter(|text| !text.is_empty())
    }

    /// The value of the `outcome` metric label. Never `ok`.
    pub const fn outcome(&self) -> &'static str {
        match self {
            Self::Kms(KmsError::Internal(_)) => "internal",
            Self::Kms(KmsError::DependencyTimeout(_)) | Self::Timeout(_) | Self::Unconfirmed(_) => "timeout",
            Self::Kms(error) if matches!(kms_code(error), Code::Unavailable) => "unavailable",
            Self::Kmip(failure) if matches!(failure.reason, Reason::GeneralFailure) => "unavailable",
            Self::Kms(_)
            | Self::Caused(..)
            | Self::Kmip(_)
            | Self::NoSuchPolicy
            | Self::AliasAsKey
            | Self::InvalidGrantId
            | Self::InvalidGrantToken
            | Self::NotPrimary(..)
            | Self::UnmodifiableEntity(_)
            | Self::SessionTooLarge
            | Self::InvalidParameterValue(_)
            | Self::SessionExpired
            | Self::Token(_)
            | Self::CloudTrail(..)
            | Self::Unreadable(_)
            | Self::ReservedAlias => "refused",
            Self::Unavailable(_) => "unavailable",
            Self::Cancelled => "cancelled",
            Self::Unknown(_) => "unknown",
            Self::Throttled(_) => "throttled",
        }
    }
}

const fn kms_code(error: &KmsError) -> Code {
    match error {
        KmsError::KeyNotFound(_)
        | KmsError::AliasNotFound(_)
        | KmsError::InvalidKeyId(_)
        | KmsError::ArnNotFound(_)
        | KmsError::NotFound(_)
        | KmsError::IdentityNotFound(_) => Code::NotFound,
        KmsError::AlreadyExists(_) => Code::AlreadyExists,
        KmsError::LimitExceeded(_) => Code::ResourceExhausted,
        KmsError::AccessDenied(_) => Code::PermissionDenied,
        KmsError::AccessKeyEnded => Code::Unauthenticated,
        KmsError::Disabled(_)
        | KmsError::InvalidState(..)
        | KmsError::UnsupportedOperation(_)
        | KmsError::RegionNotPaired(_)
        | KmsError::NotHomeRegion(..)
        | KmsError::IdentityConflict(_)
        | KmsError::Bootstrap(_)
        | KmsError::DryRun => Code::FailedPrecondition,
        KmsError::InvalidArn(_)
        | KmsError::InvalidAliasName(_)
        | KmsError::Tag(_)
        | KmsError::Validation(_)
        | KmsError::RequestIdReused
        | KmsError::MalformedPolicyDocument(_)
        | KmsError::InvalidMarker
        | KmsError::InvalidCiphertext
        | KmsError::IncorrectKey
        | KmsError::IncorrectKeyMaterial(_)
        | KmsError::InvalidImportToken
        | KmsError::InvalidSignature
        | KmsError::InvalidMac
        | KmsError::InvalidKeyUsage(_) => Code::InvalidArgument,
        KmsError::KeyStore(exception, _) => key_store_code(*exception),
        KmsError::ExpiredImportToken => Code::FailedPrecondition,
        KmsError::KeyUnavailable(_) | KmsError::Fenced(_) => Code::Unavailable,
        KmsError::DependencyTimeout(_) => Code::DeadlineExceeded,
        KmsError::StaleGuard => Code::Aborted,
        KmsError::Internal(_) => Code::Internal,
    }
}

const fn key_store_code(exception: KeyStoreException) -> Code {
    use KeyStoreException as E;
    match exception {
        E::NotFound | E::ClusterNotFound | E::XksKeyNotFound => Code::NotFound,
        E::NameInUse | E::ClusterInUse | E::XksKeyAlreadyInUse | E::XksProxyUriInUse => Code::AlreadyExists,
        E::ClusterNotRelated | E::IncorrectTrustAnchor | E::XksProxyIncorrectAuthenticationCredential => {
            Code::InvalidArgument
        }
        E::InvalidState
        | E::HasKeys
        | E::ClusterInvalidConfiguration
        | E::XksKeyInvalidConfiguration
        | E::XksKeyInvalidResponse
        | E::XksProxyInvalidConfiguration
        | E::XksProxyInvalidResponse
        | E::XksProxyUriUnreachable
        | E::OperationFailed => Code::FailedPrecondition,
        E::KeyUnavailable => Code::Unavailable,
    }
}

/// Builds a ValidationException.
pub fn invalid(message: impl ToString) -> OperationError {
    KmsError::Validation(message.to_string()).into()
}

/// Runs work that may block on another thread. If it panics, the result is an internal error.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, OperationError> {
    let finished = tokio::task::spawn_blocking(work).await;
    finished.map_err(|error| KmsError::Internal(format!("a background task failed: {error}")).into())
}

impl From<CryptoError> for OperationError {
    /// Errors in the caller's input are returned in full. Other errors are logged and returned without
    /// details.
    fn from(error: CryptoError) -> Self {
        let error = match error {
            // ImportKeyMaterial reports material that cannot be unwrapped as an invalid ciphertext.
            CryptoError::InvalidCiphertext | CryptoError::ImportUnwrap => KmsError::InvalidCiphertext,
            CryptoError::InvalidSignature => KmsError::InvalidSignature,
            CryptoError::InvalidMac => KmsError::InvalidMac,
            CryptoError::ImportToken => KmsError::InvalidImportToken,
            CryptoError::ImportedMaterial(_) => KmsError::IncorrectKeyMaterial(error.to_string()),
            CryptoError::PlaintextLength
            | CryptoError::NumberOfBytes
            | CryptoError::DigestLength(_)
            | CryptoError::MuLength(_)
            | CryptoError::OaepPlaintextLength { .. }
            | CryptoError::PublicKey(_) => KmsError::Validation(error.to_string()),
            CryptoError::SpecNotSupported(_) => KmsError::UnsupportedOperation(error.to_string()),
            _ => {
                tracing::error!(%error, fault = ?error.fault(), "cryptographic operation failed");
                KmsError::Internal(fault_message(error.fault()).to_owned())
            }
        };
        Self::Kms(error)
    }
}

const fn fault_message(fault: Fault) -> &'static str {
    match fault {
        Fault::Caller | Fault::Internal => "an internal error occurred",
        Fault::StoredData => "stored key material cannot be decrypted",
        Fault::Operator => "the root key cannot be used",
        Fault::Peer => "data received from another region is invalid",
    }
}

/// Converts an error to a gRPC status. The AWS exception name is the `reason` of its `ErrorInfo`.
pub fn status(error: &OperationError) -> Status {
    status_with(error, error.code())
}

/// Returns the status for a request message above the size limit. gRPC prescribes the code, and the exception
/// distinguishes it from throttling, which is worth a retry.
pub fn oversized_request(bytes: usize, bytes_max: usize) -> Status {
    let text = format!("the request is too large: it has {bytes} bytes, but the limit is {bytes_max} bytes");
    status_with(&invalid(text), Code::ResourceExhausted)
}

fn status_with(error: &OperationError, code: Code) -> Status {
    let mut metadata = HashMap::new();
    if let Some(cause) = error.cause_name() {
        metadata.insert(CAUSE_KEY.to_owned(), cause.to_owned());
    }
    if let OperationError::Kms(KmsError::NotHomeRegion(_, home)) = error {
        metadata.insert(HOME_REGION_KEY.to_owned(), home.to_string());
    }
    let details = ErrorDetails::with_error_info(error.exception(), ERROR_DOMAIN, metadata);
    Status::with_error_details(code, error.to_string(), details)
}

#[cfg(test)]
mod tests;
