//! The failure of a message or of one of its items.

/// A Result Reason (KMIP 1.4, section 9.1.3.2.29). Only Import uses one that KMIP 1.0 lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The scope has no such object, or the object has no such attribute.
    ItemNotFound = 1,
    /// The response exceeds the client's or the server's limit.
    ResponseTooLarge = 2,
    /// The certificate does not name a KMIP client.
    AuthenticationNotSuccessful = 3,
    /// The message is malformed or exceeds a limit.
    InvalidMessage = 4,
    /// The server does not implement the operation.
    OperationNotSupported = 5,
    /// A required field is absent.
    MissingData = 6,
    /// A field has a wrong type or value.
    InvalidField = 7,
    /// The server does not implement an optional field or value.
    FeatureNotSupported = 8,
    /// The data cannot be decrypted.
    CryptographicFailure = 10,
    /// The operation does not apply to this object.
    IllegalOperation = 11,
    /// A policy or the object's state forbids the operation.
    PermissionDenied = 12,
    /// The server does not use this key format.
    KeyFormatTypeNotSupported = 16,
    /// Another object has the identifier or a name of an imported one.
    ObjectAlreadyExists = 24,
    /// The node cannot serve the request now.
    GeneralFailure = 256,
}

impl Reason {
    /// Reads another server's reason. One that this server never sends becomes General Failure.
    pub(crate) fn from_code(code: u32) -> Self {
        [
            Self::ItemNotFound,
            Self::ResponseTooLarge,
            Self::AuthenticationNotSuccessful,
            Self::InvalidMessage,
            Self::OperationNotSupported,
            Self::MissingData,
            Self::InvalidField,
            Self::FeatureNotSupported,
            Self::CryptographicFailure,
            Self::IllegalOperation,
            Self::PermissionDenied,
            Self::KeyFormatTypeNotSupported,
            Self::ObjectAlreadyExists,
        ]
        .into_iter()
        .find(|known| *known as u32 == code)
        .unwrap_or(Self::GeneralFailure)
    }

    /// The name in audit records and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ItemNotFound => "ItemNotFound",
            Self::ResponseTooLarge => "ResponseTooLarge",
            Self::AuthenticationNotSuccessful => "AuthenticationNotSuccessful",
            Self::InvalidMessage => "InvalidMessage",
            Self::OperationNotSupported => "OperationNotSupported",
            Self::MissingData => "MissingData",
            Self::InvalidField => "InvalidField",
            Self::FeatureNotSupported => "FeatureNotSupported",
            Self::CryptographicFailure => "CryptographicFailure",
            Self::IllegalOperation => "IllegalOperation",
            Self::PermissionDenied => "PermissionDenied",
            Self::KeyFormatTypeNotSupported => "KeyFormatTypeNotSupported",
            Self::ObjectAlreadyExists => "ObjectAlreadyExists",
            Self::GeneralFailure => "GeneralFailure",
        }
    }

    /// Returns a failure with this reason.
    pub fn because(self, message: impl Into<String>) -> Failure {
        Failure {
            reason: self,
            message: message.into(),
        }
    }
}

/// A failure as the client receives it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The Result Reason.
    pub reason: Reason,
    /// The Result Message. It never quotes a byte string.
    pub message: String,
}
