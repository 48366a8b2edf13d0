//! The errors that callers can receive. Each variant maps to exactly one AWS exception.

use super::identity::IdentityId;
use crate::vocabulary::{AliasArn, KeyArn, KeyStoreException, RegionName};

/// Why a key's state does not allow an operation; the wording follows AWS KMS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateProblem {
    /// `is pending deletion.`
    PendingDeletion,
    /// `is pending replica deletion.`
    PendingReplicaDeletion,
    /// `is not pending deletion.`
    NotPendingDeletion,
    /// `is pending import.`
    PendingImport,
    /// `is unavailable.`
    Unavailable,
    /// `is creating.`
    Creating,
    /// `is updating.`
    Updating,
    /// A rotation is in progress, and some replica does not have the new material yet.
    RotationPending,
    /// RotateKeyOnDemand was called on an imported key, but no new material is imported in all of its
    /// regions.
    NoImportedMaterialToRotateTo,
    /// New material is already imported, and the key has not been rotated to it yet.
    ImportedMaterialPending,
    /// The key was deleted after the backup from which its region was restored.
    Destroyed,
    /// A proxy store offers the key, which therefore cannot be scheduled for deletion.
    Offered,
}

/// An error for a caller. Its message may contain ids and limits, but never key material, plaintext or
/// credentials.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KmsError {
    /// The key does not exist in this region.
    #[error("Key '{0}' does not exist")]
    KeyNotFound(KeyArn),
    /// The alias does not exist in this region.
    #[error("Alias {0} is not found.")]
    AliasNotFound(AliasArn),
    /// The `KeyId` parameter is not a key id, key ARN, alias or alias ARN, or it is an alias where only a key
    /// id or key ARN is accepted.
    #[error("Invalid keyId '{0}'")]
    InvalidKeyId(String),
    /// An ARN is malformed or of the wrong kind, or it names a grant principal that this region does not
    /// know.
    #[error("Invalid arn {0}")]
    InvalidArn(String),
    /// The ARN names another region; as in AWS KMS, the message is then `Invalid arn REGION`. Also
    /// used for a malformed ARN in operations that have no InvalidArnException.
    #[error("Invalid arn {0}")]
    ArnNotFound(String),
    /// The key is disabled.
    #[error("{0} is disabled.")]
    Disabled(KeyArn),
    /// The key's state does not allow the operation.
    #[error("{}", .1.of(.0))]
    InvalidState(KeyArn, StateProblem),
    /// The request is well-formed, but is not supported: for example by this key or copy, by this service, or
    /// at the region's feature level.
    #[error("{0}")]
    UnsupportedOperation(String),
    /// The resource to create already exists.
    #[error("{0}")]
    AlreadyExists(String),
    /// The alias name is reserved or otherwise not allowed.
    #[error("{0}")]
    InvalidAliasName(String),
    /// A quota or a size limit would be exceeded, such as the number of aliases or the length of a policy.
    #[error("{0}")]
    LimitExceeded(String),
    /// Tags are malformed, repeated, reserved or too many. IAM also uses this variant for its other
    /// `InvalidInput` errors.
    #[error("{0}")]
    Tag(String),
    /// A parameter is missing, malformed or out of range, or a precondition of the request does not hold, as
    /// when an operator unpairs a region that still holds a key. The message says which.
    #[error("{0}")]
    Validation(String),
    /// A policy document is not acceptable: for example, it is malformed, names an unknown principal, or
    /// would lock the caller out of the key.
    #[error("{0}")]
    MalformedPolicyDocument(String),
    /// The pagination marker was not issued by this service, or was altered.
    #[error(
        "The request was rejected because the marker that specifies where pagination should next begin is not valid."
    )]
    InvalidMarker,
    /// The ciphertext cannot be decrypted, or imported key material cannot be unwrapped. The error
    /// deliberately does not reveal why.
    #[error("")]
    InvalidCiphertext,
    /// The ciphertext was encrypted under a different key than the request names.
    #[error("The key ID in the request does not identify a CMK that can perform this operation.")]
    IncorrectKey,
    /// The imported bytes do not match the request or are not valid for the key.
    #[error("{0}")]
    IncorrectKeyMaterial(String),
    /// The import token is malformed, was not issued for this key, is no longer stored, or was already used
    /// for a different import.
    #[error("The import token is not valid for this KMS key.")]
    InvalidImportToken,
    /// The import token has expired.
    #[error("The import token has expired.")]
    ExpiredImportToken,
    /// The signature is not valid. The error deliberately does not reveal why.
    #[error("")]
    InvalidSignature,
    /// The MAC is not valid. The error deliberately does not reveal why.
    #[error("")]
    InvalidMac,
    /// The key's usage or spec does not support the operation or algorithm.
    #[error("{0}")]
    InvalidKeyUsage(String),
    /// The key is temporarily unavailable for this operation: for example, its copy is an orphan, or this
    /// region lacks the required material. The caller can retry.
    #[error("{0} is unavailable.")]
    KeyUnavailable(KeyArn),
    /// The region was restored or rolled back, and has not caught up with its peers.
    #[error(
        "{0} was restored from an older state, and is fenced until it has caught up with the other regions. \
         Use another region, or run `kmsctl status` to see what this one is waiting for"
    )]
    Fenced(RegionName),
    /// The caller is not authorized. The error does not reveal whether the resource exists.
    #[error("{0}")]
    AccessDenied(String),
    /// The request's credentials are not valid: for example, the access key or its account is unknown,
    /// disabled, deleted or blocked, or the session token is invalid. The error deliberately does not reveal
    /// why.
    #[error("The security token included in the request is invalid.")]
    AccessKeyEnded,
    /// The identity that the request names does not exist in this region, or was deleted.
    #[error("{0} does not exist")]
    IdentityNotFound(IdentityId),
    /// The identity can be changed only in its home region, which is another region.
    #[error(
        "{0} can be changed only in its home region, {1}. While that region is down, `kmsctl blocks add` can revoke access"
    )]
    NotHomeRegion(IdentityId, RegionName),
    /// The current state forbids a change to an identity, or an operator's action. For example, an account is
    /// disabled, an account or IAM resource to delete is still in use, the region is fenced, a failover is in
    /// progress, or too few council members voted.
    #[error("{0}")]
    IdentityConflict(String),
    /// The request set `DryRun`, and would have succeeded.
    #[error("The request would have succeeded, but the DryRun option is set.")]
    DryRun,
    /// The request id was used before with other parameters.
    #[error("the request id was used before with different parameters")]
    RequestIdReused,
    /// The region is not paired with this one, or its pinned identity differs from the one in the message.
    #[error("region {0} is not paired with this region")]
    RegionNotPaired(RegionName),
    /// An error of a custom key store or one of its keys: the exception and its message.
    #[error("{1}")]
    KeyStore(KeyStoreException, String),
    /// Another kind of resource, such as a grant or an IAM resource, does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The state changed after the proposer read it: for example a row in the proposal's guard, the wrapping
    /// key or the key's epoch. The proposer must evaluate the request again.
    #[error("the state changed while the request was being processed; try again")]
    StaleGuard,
    /// The region is not bootstrapped, or a request to bootstrap it was refused, for example because it is
    /// already bootstrapped.
    #[error("{0}")]
    Bootstrap(String),
    /// The request depends on something that is not ready: for example, the nodes have not agreed on the time
    /// yet, or another region has not confirmed a change or has declined the primary role.
    #[error("{0}")]
    DependencyTimeout(String),
    /// A bug, damaged data, or a failed dependency of the service. The message is safe to show to callers.
    #[error("{0}")]
    Internal(String),
}

impl StateProblem {
    fn of(self, key: &KeyArn) -> String {
        let problem = match self {
            Self::PendingDeletion => "is pending deletion.",
            Self::PendingReplicaDeletion => "is pending replica deletion.",
            Self::NotPendingDeletion => "is not pending deletion.",
            Self::PendingImport => "is pending import.",
            Self::Unavailable => "is unavailable.",
            Self::Creating => "is creating.",
            Self::Updating => "is updating.",
            Self::RotationPending => "has a key rotation in progress.",
            Self::NoImportedMaterialToRotateTo => {
                return format!("No available key material pending rotation for the key: {key}.");
            }
            Self::ImportedMaterialPending => {
                "has imported key material that is pending rotation; rotate to it or delete it first."
            }
            Self::Offered => {
                "is the external key of another KMS. It cannot be scheduled for deletion until an operator runs \
                 `kmsctl xks withdraw` for each proxy store that offers it."
            }
            Self::Destroyed => {
                "was deleted after the backup from which its region was restored. The deletion cannot be \
                 cancelled until an operator runs `kmsctl disaster reprieve` for the key."
            }
        };
        format!("{key} {problem}")
    }
}

impl KmsError {
    /// The name of the AWS exception for this error.
    pub const fn exception(&self) -> &'static str {
        match self {
            Self::KeyNotFound(_)
            | Self::AliasNotFound(_)
            | Self::InvalidKeyId(_)
            | Self::ArnNotFound(_)
            | Self::NotFound(_) => "NotFoundException",
            Self::InvalidArn(_) => "InvalidArnException",
            Self::Disabled(_) => "DisabledException",
            Self::InvalidState(..) => "KMSInvalidStateException",
            Self::UnsupportedOperation(_) => "UnsupportedOperationException",
            Self::AlreadyExists(_) => "AlreadyExistsException",
            Self::InvalidAliasName(_) => "InvalidAliasNameException",
            Self::LimitExceeded(_) => "LimitExceededException",
            Self::Tag(_) => "TagException",
            Self::Validation(_) | Self::RequestIdReused | Self::Bootstrap(_) => "ValidationException",
            Self::NotHomeRegion(..) | Self::IdentityConflict(_) => "ConflictException",
            Self::RegionNotPaired(_) => "ValidationException",
            Self::MalformedPolicyDocument(_) => "MalformedPolicyDocumentException",
            Self::InvalidMarker => "InvalidMarkerException",
            Self::InvalidCiphertext => "InvalidCiphertextException",
            Self::IncorrectKey => "IncorrectKeyException",
            Self::IncorrectKeyMaterial(_) => "IncorrectKeyMaterialException",
            Self::InvalidImportToken => "InvalidImportTokenException",
            Self::ExpiredImportToken => "ExpiredImportTokenException",
            Self::InvalidSignature => "KMSInvalidSignatureException",
            Self::InvalidMac => "KMSInvalidMacException",
            Self::InvalidKeyUsage(_) => "InvalidKeyUsageException",
            Self::KeyUnavailable(_) | Self::Fenced(_) => "KeyUnavailableException",
            Self::AccessDenied(_) => "AccessDeniedException",
            Self::AccessKeyEnded => "UnrecognizedClientException",
            Self::IdentityNotFound(_) => "NotFoundException",
            Self::KeyStore(exception, _) => exception.as_str(),
            Self::DryRun => "DryRunOperationException",
            Self::DependencyTimeout(_) => "DependencyTimeoutException",
            Self::StaleGuard | Self::Internal(_) => "KMSInternalException",
        }
    }
}
