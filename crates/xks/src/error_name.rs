//! The errors that a proxy can return.

/// The `errorName` of an error response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorName {
    /// A parameter is invalid.
    Validation,
    /// The external key or the key store is disabled.
    InvalidState,
    /// The ciphertext, IV, tag, metadata or additional authenticated data do not match.
    InvalidCiphertext,
    /// The external key does not support the operation.
    InvalidKeyUsage,
    /// The signature is missing or wrong.
    AuthenticationFailed,
    /// The proxy's own authorization denies the request.
    AccessDenied,
    /// The external key does not exist.
    KeyNotFound,
    /// The path names no key store or no operation.
    InvalidUriPath,
    /// The request rate is too high.
    Throttling,
    /// The operation is not implemented, or a parameter is longer than the proxy supports.
    UnsupportedOperation,
    /// A service behind the proxy did not respond in time.
    DependencyTimeout,
    /// Any other failure of the proxy or its key manager.
    Internal,
}

impl ErrorName {
    /// Every error, in the order of the specification.
    pub const ALL: [Self; 12] = [
        Self::Validation,
        Self::InvalidState,
        Self::InvalidCiphertext,
        Self::InvalidKeyUsage,
        Self::AuthenticationFailed,
        Self::AccessDenied,
        Self::KeyNotFound,
        Self::InvalidUriPath,
        Self::Throttling,
        Self::UnsupportedOperation,
        Self::DependencyTimeout,
        Self::Internal,
    ];

    /// Returns the name as it is sent.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Validation => "ValidationException",
            Self::InvalidState => "InvalidStateException",
            Self::InvalidCiphertext => "InvalidCiphertextException",
            Self::InvalidKeyUsage => "InvalidKeyUsageException",
            Self::AuthenticationFailed => "AuthenticationFailedException",
            Self::AccessDenied => "AccessDeniedException",
            Self::KeyNotFound => "KeyNotFoundException",
            Self::InvalidUriPath => "InvalidUriPathException",
            Self::Throttling => "ThrottlingException",
            Self::UnsupportedOperation => "UnsupportedOperationException",
            Self::DependencyTimeout => "DependencyTimeoutException",
            Self::Internal => "InternalException",
        }
    }

    /// Returns the error with this name, if the specification defines one.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|error| error.as_str() == name)
    }

    /// Returns the HTTP status code of the response.
    pub fn status(self) -> u16 {
        match self {
            Self::Validation | Self::InvalidState | Self::InvalidCiphertext | Self::InvalidKeyUsage => 400,
            Self::AuthenticationFailed => 401,
            Self::AccessDenied => 403,
            Self::KeyNotFound | Self::InvalidUriPath => 404,
            Self::Throttling => 429,
            Self::Internal => 500,
            Self::UnsupportedOperation => 501,
            Self::DependencyTimeout => 503,
        }
    }
}
