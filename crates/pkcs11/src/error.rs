//! The errors of the token, and their PKCS#11 return values.

use crate::frame::BODY_BYTES_MAX;

/// The reason why a call failed, or why the token rejects a key.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Error {
    /// The bytes do not follow the protocol.
    #[error("the request does not follow p11-kit's protocol")]
    Malformed,
    /// A request is longer than [`BODY_BYTES_MAX`].
    #[error("the request exceeds {BODY_BYTES_MAX} bytes; pass the data in parts, or sign its digest")]
    Oversized,
    /// The token lacks the function.
    #[error("the token only signs")]
    Unsupported,
    /// The call names another slot than the token's.
    #[error("there is no such slot")]
    UnknownSlot,
    /// The session is not open.
    #[error("there is no such session")]
    UnknownSession,
    /// The object does not exist.
    #[error("there is no such object")]
    UnknownObject,
    /// The program has as many sessions as it may have.
    #[error("the program has too many sessions; it must close some")]
    TooManySessions,
    /// The session already has an operation of this kind.
    #[error("the session has not finished its previous operation")]
    OperationActive,
    /// The session has no operation of this kind.
    #[error("the session has not begun the operation")]
    NoOperation,
    /// The program tried to log in as the security officer.
    #[error("the token has no security officer")]
    NoOfficer,
    /// The program has logged in before.
    #[error("the user is already logged in")]
    LoggedIn,
    /// The program has not logged in.
    #[error("the user is not logged in")]
    NotLoggedIn,
    /// The token lacks the mechanism, of which the program only requested a description.
    #[error("there is no such mechanism")]
    UnknownMechanism,
    /// The token cannot sign with this mechanism.
    #[error("cannot sign with mechanism {0:#x}; use RSA or ECDSA with SHA-256, SHA-384 or SHA-512")]
    UnsupportedMechanism(u32),
    /// The handle is not that of a private key.
    #[error("the program tried to sign with an object that is not a private key")]
    NotPrivateKey,
    /// The mechanism is for another type of key.
    #[error("the mechanism is for another type of key")]
    WrongKeyType,
    /// Concord does not sign with these parameters of PSS.
    #[error(
        "PSS needs SHA-256, SHA-384 or SHA-512, MGF1 with the same hash, and a salt as long as the digest"
    )]
    UnsupportedPss,
    /// The input of `CKM_RSA_PKCS` is not the DigestInfo of a supported hash.
    #[error("the data is not a DigestInfo of SHA-256, SHA-384 or SHA-512; select one of these hashes")]
    UnsupportedDigestInfo,
    /// The digest has an unsuitable length.
    #[error("cannot sign a digest of {0} bytes in this way; use SHA-256, SHA-384 or SHA-512")]
    DigestLength(usize),
    /// Two keys have the same label.
    #[error("two keys have the label {0}")]
    DuplicateLabel(String),
    /// A certificate cannot be parsed.
    #[error("it is not an X.509 certificate")]
    InvalidCertificate,
    /// The token cannot offer this key.
    #[error("the token offers only signing keys for RSA, P-256, P-384 and P-521")]
    UnsupportedKey,
    /// A key's certificate has another public key.
    #[error("its certificate belongs to another key")]
    ForeignCertificate,
    /// The key is disabled, pending deletion or lacks its material.
    #[error("the key's state does not allow the call")]
    KeyUnusable,
    /// Concord has rejected the caller.
    #[error("the caller may not use the key")]
    Denied,
    /// No site has served the call.
    #[error("Concord is unavailable")]
    Unavailable,
    /// The call to Concord has failed for another reason.
    #[error("the call to Concord has failed")]
    Failed,
    /// Concord's signature does not fit the key.
    #[error("Concord has returned a malformed signature")]
    MalformedSignature,
}

impl Error {
    /// The `CK_RV` that the program receives.
    pub fn code(&self) -> u64 {
        match self {
            Self::UnknownSlot => 0x03, // CKR_SLOT_ID_INVALID
            Self::DuplicateLabel(_)
            | Self::InvalidCertificate
            | Self::UnsupportedKey
            | Self::ForeignCertificate
            | Self::Failed
            | Self::MalformedSignature => 0x06, // CKR_FUNCTION_FAILED
            Self::Malformed => 0x07,   // CKR_ARGUMENTS_BAD
            Self::UnsupportedDigestInfo => 0x20, // CKR_DATA_INVALID
            Self::Oversized | Self::DigestLength(_) => 0x21, // CKR_DATA_LEN_RANGE
            // After CKR_DEVICE_REMOVED, programs would forget their sessions and keys.
            Self::Unavailable => 0x30,   // CKR_DEVICE_ERROR
            Self::Unsupported => 0x54,   // CKR_FUNCTION_NOT_SUPPORTED
            Self::NotPrivateKey => 0x60, // CKR_KEY_HANDLE_INVALID
            Self::WrongKeyType => 0x63,  // CKR_KEY_TYPE_INCONSISTENT
            Self::KeyUnusable => 0x68,   // CKR_KEY_FUNCTION_NOT_PERMITTED
            Self::UnknownMechanism | Self::UnsupportedMechanism(_) => 0x70, // CKR_MECHANISM_INVALID
            Self::UnsupportedPss => 0x71, // CKR_MECHANISM_PARAM_INVALID
            Self::UnknownObject => 0x82, // CKR_OBJECT_HANDLE_INVALID
            Self::OperationActive => 0x90, // CKR_OPERATION_ACTIVE
            Self::NoOperation => 0x91,   // CKR_OPERATION_NOT_INITIALIZED
            Self::TooManySessions => 0xb1, // CKR_SESSION_COUNT
            Self::UnknownSession => 0xb3, // CKR_SESSION_HANDLE_INVALID
            Self::LoggedIn => 0x100,     // CKR_USER_ALREADY_LOGGED_IN
            Self::NotLoggedIn => 0x101,  // CKR_USER_NOT_LOGGED_IN
            Self::NoOfficer => 0x103,    // CKR_USER_TYPE_INVALID
            Self::Denied => 0x200,       // CKR_FUNCTION_REJECTED
        }
    }

    /// Whether the program's user needs the message. Programs cause the other errors when they probe a token,
    /// and the failures of Concord have a message of their own.
    pub fn concerns_user(&self) -> bool {
        matches!(
            self,
            Self::Malformed
                | Self::Oversized
                | Self::TooManySessions
                | Self::UnsupportedMechanism(_)
                | Self::NotPrivateKey
                | Self::WrongKeyType
                | Self::UnsupportedPss
                | Self::UnsupportedDigestInfo
                | Self::DigestLength(_)
                | Self::MalformedSignature
        )
    }
}
