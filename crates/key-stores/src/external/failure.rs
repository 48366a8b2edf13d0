//! Maps the failures of a proxy to AWS's exceptions, messages and connection error codes, following the table
//! in "Error codes" of the XKS proxy API specification.

use kms_domain::KmsError;
use kms_domain::vocabulary::{ConnectionErrorCode, KeyStoreException};
use kms_platform::errors::OperationError;
use kms_xks::ErrorName;
use kms_xks::client::CallError;

/// The reason that a proxy did not serve a call. Its text is for operators; callers get [`Failure::error`].
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("{} is not in [[xks_endpoints]] of the node's configuration", .0.escape_default())]
    NotPermitted(String),
    #[error("the proxy reports that all its key managers are unavailable")]
    KeyManagersUnavailable,
    /// The external key does not meet the given requirement of CreateKey.
    #[error("the external key {0}")]
    UnsuitableKey(&'static str),
    #[error("the proxy's Decrypt returned other bytes than this service sent to its Encrypt")]
    InvalidInnerCiphertext,
}

/// The kind of KMS operation that called the proxy.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    /// CreateCustomKeyStore or UpdateCustomKeyStore.
    Settings,
    CreateKey,
    Cryptography,
}

const CANNOT_INTERPRET: &str = "AWS KMS cannot interpret the response from the external key store proxy. If you \
    see this error repeatedly, report it to your external key store proxy administrator.";

impl Failure {
    /// The error for the caller. It never contains the proxy's own message or its address.
    pub(super) fn error(&self, purpose: Purpose) -> OperationError {
        let exception = match (self, purpose) {
            (Self::Call(CallError::Busy), _) => return OperationError::Throttled(self.message()),
            (_, Purpose::Settings) => self.settings_exception(),
            (_, Purpose::CreateKey) => self.create_key_exception(),
            (_, Purpose::Cryptography) => KeyStoreException::OperationFailed,
        };
        KmsError::KeyStore(exception, self.message()).into()
    }

    /// The `ConnectionErrorCode` of a key store whose health check fails in this way.
    pub(super) const fn connection_error(&self) -> ConnectionErrorCode {
        use ConnectionErrorCode as Code;
        match self {
            Self::Call(CallError::Proxy { name, .. }) => match name {
                ErrorName::AuthenticationFailed => Code::InvalidCredentials,
                ErrorName::AccessDenied => Code::XksProxyAccessDenied,
                ErrorName::InvalidUriPath | ErrorName::InvalidState => Code::XksProxyInvalidConfiguration,
                ErrorName::DependencyTimeout => Code::XksProxyTimedOut,
                ErrorName::Throttling => Code::XksProxyNotReachable,
                _ => Code::XksProxyInvalidResponse,
            },
            Self::Call(CallError::Unreachable(_)) | Self::KeyManagersUnavailable => {
                Code::XksProxyNotReachable
            }
            Self::Call(CallError::Tls(_)) => Code::XksProxyInvalidTlsConfiguration,
            Self::Call(CallError::Timeout) => Code::XksProxyTimedOut,
            Self::Call(CallError::InvalidRequest(_)) | Self::NotPermitted(_) => {
                Code::XksProxyInvalidConfiguration
            }
            Self::Call(CallError::InvalidResponse(_))
            | Self::UnsuitableKey(_)
            | Self::InvalidInnerCiphertext => Code::XksProxyInvalidResponse,
            Self::Call(CallError::Busy) => Code::InternalError,
        }
    }

    /// Whether the failure suggests that the whole key store is unusable, and not only one key or request.
    pub(super) const fn concerns_store(&self) -> bool {
        match self {
            Self::Call(CallError::Proxy { name, .. }) => matches!(
                name,
                ErrorName::AuthenticationFailed
                    | ErrorName::InvalidUriPath
                    | ErrorName::DependencyTimeout
                    | ErrorName::Internal
            ),
            Self::Call(CallError::Busy) | Self::UnsuitableKey(_) | Self::InvalidInnerCiphertext => false,
            _ => true,
        }
    }

    /// The `outcome` label in metrics.
    pub(super) fn outcome(&self) -> &'static str {
        match self {
            Self::Call(CallError::Proxy { name, .. }) => name.as_str(),
            Self::Call(CallError::Unreachable(_)) => "unreachable",
            Self::Call(CallError::Tls(_)) => "tls",
            Self::Call(CallError::Timeout) => "timeout",
            Self::Call(CallError::InvalidResponse(_)) => "invalid_response",
            Self::Call(CallError::Busy) => "busy",
            Self::Call(CallError::InvalidRequest(_)) | Self::NotPermitted(_) => "invalid_configuration",
            Self::KeyManagersUnavailable => "key_managers_unavailable",
            Self::UnsuitableKey(_) => "unsuitable_key",
            Self::InvalidInnerCiphertext => "invalid_plaintext",
        }
    }

    const fn settings_exception(&self) -> KeyStoreException {
        use ConnectionErrorCode as Code;
        match self.connection_error() {
            Code::InvalidCredentials => KeyStoreException::XksProxyIncorrectAuthenticationCredential,
            Code::XksProxyInvalidConfiguration | Code::XksProxyAccessDenied => {
                KeyStoreException::XksProxyInvalidConfiguration
            }
            Code::XksProxyInvalidResponse => KeyStoreException::XksProxyInvalidResponse,
            _ => KeyStoreException::XksProxyUriUnreachable,
        }
    }

    const fn create_key_exception(&self) -> KeyStoreException {
        match self {
            Self::Call(CallError::Proxy { name, .. }) => match name {
                ErrorName::InvalidState | ErrorName::InvalidKeyUsage => {
                    KeyStoreException::XksKeyInvalidConfiguration
                }
                ErrorName::AccessDenied => KeyStoreException::OperationFailed,
                ErrorName::KeyNotFound => KeyStoreException::XksKeyNotFound,
                ErrorName::UnsupportedOperation => KeyStoreException::XksKeyInvalidResponse,
                _ => KeyStoreException::InvalidState,
            },
            Self::UnsuitableKey(_) => KeyStoreException::XksKeyInvalidConfiguration,
            _ => KeyStoreException::InvalidState,
        }
    }

    /// The wording is AWS's wherever the specification has the failure, because only the message tells
    /// callers the cause.
    fn message(&self) -> String {
        let text = match self {
            Self::Call(CallError::Proxy { name, .. }) => proxy_error_message(*name),
            Self::Call(CallError::Unreachable(_)) => {
                "AWS KMS cannot communicate with the external key store proxy. This might be a transient \
                 network issue. If you see this error repeatedly, verify that your external key store proxy \
                 is active and is connected to the network, and that its endpoint URI is correct in your \
                 external keystore."
            }
            Self::Call(CallError::Tls(_)) => {
                "AWS KMS cannot establish a TLS connection to the external key store proxy. Verify the TLS \
                 configuration, including its certificate."
            }
            Self::Call(CallError::Timeout) => {
                "AWS KMS rejected the request because the external key store proxy did not respond in time. \
                 Retry the request. If you see this error repeatedly, report it to your external key store \
                 proxy administrator."
            }
            Self::Call(CallError::InvalidResponse(_)) => CANNOT_INTERPRET,
            Self::InvalidInnerCiphertext => {
                "The ciphertext that the external key store proxy submitted for decryption, or the encryption \
                 context, is corrupted, missing, or otherwise invalid."
            }
            Self::KeyManagersUnavailable => {
                "The external key store proxy reports that all its external key managers are unavailable."
            }
            Self::Call(CallError::Busy) => {
                "Too many calls are waiting for the external key store proxy. Retry the request later."
            }
            Self::Call(CallError::InvalidRequest(problem)) => {
                return format!("The external key store proxy was not called, because {problem}.");
            }
            Self::UnsuitableKey(problem) => {
                return format!(
                    "The external key {problem}. Use an enabled AES-256 key that can encrypt and decrypt."
                );
            }
            Self::NotPermitted(uri) => {
                return format!(
                    "This node may not contact {}. An operator must add it to [[xks_endpoints]] in the \
                     configuration of every node.",
                    uri.escape_default()
                );
            }
        };
        text.to_owned()
    }
}

const fn proxy_error_message(name: ErrorName) -> &'static str {
    match name {
        ErrorName::Validation => CANNOT_INTERPRET,
        ErrorName::InvalidState => {
            "The external key associated with this KMS key in an external key store is not enabled in the \
             external key manager. Enable the external key in the external key manager and retry the request."
        }
        ErrorName::InvalidCiphertext => {
            "The external key store proxy rejected the request because the specified ciphertext or encryption \
             context is corrupted, missing, or otherwise invalid."
        }
        ErrorName::InvalidKeyUsage => {
            "The external key associated with this KMS key in an external key store does not support the \
             requested operation. Enable the operation on the key in your external key manager, and try the \
             request again."
        }
        ErrorName::AuthenticationFailed => {
            "The external key store proxy rejected the request because it could not authenticate AWS KMS. \
             Verify the XKS proxy authentication credentials for your external key store and update if \
             necessary."
        }
        ErrorName::AccessDenied => {
            "The external key store proxy denied access to the operation. Verify that the user and the \
             external key are both authorized for this operation, and try the request again."
        }
        ErrorName::KeyNotFound => {
            "The external key associated with this KMS key in an external key store was not found in its \
             external key manager. If the external key ID associated with this KMS key is incorrect, create a \
             new KMS key with the correct external key ID."
        }
        ErrorName::InvalidUriPath => {
            "The external key store proxy rejected the request because of an invalid URI path. Verify the URI \
             path for your external key store and update if necessary."
        }
        ErrorName::Throttling => {
            "The external key store proxy rejected the request due to a very high request rate. Reduce the \
             frequency of your calls using KMS keys in this external key store."
        }
        ErrorName::UnsupportedOperation => {
            "The external key store proxy rejected the request because it does not support the requested \
             operation. If you see this error repeatedly, report it to your external key store proxy \
             administrator."
        }
        ErrorName::DependencyTimeout => {
            "The external key store proxy did not respond to the request in the time allotted. Retry the \
             request. If you see this error repeatedly, report it to your external key store proxy \
             administrator."
        }
        ErrorName::Internal => {
            "The external key store proxy rejected the request because it cannot communicate with the external \
             key manager. Verify that the external key store proxy configuration is correct and that the \
             external key manager is available."
        }
    }
}
