//! The ids, types, connection states and exceptions of custom key stores.

use super::names::names;
use super::{Malformed, malformed};
use std::fmt;
use std::str::FromStr;

const PREFIX: &[u8; 4] = b"cks-";
const DIGITS: usize = 17;

/// The id of a custom key store: `cks-` and 17 hexadecimal digits. It is unique in its region.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyStoreId([u8; PREFIX.len() + DIGITS]);

impl KeyStoreId {
    /// Builds an id from random bytes, each of which gives one digit.
    pub fn from_random(bytes: [u8; DIGITS]) -> Self {
        let mut id = [0; PREFIX.len() + DIGITS];
        let digits = bytes.map(|byte| b"0123456789abcdef"[usize::from(byte & 15)]);
        for (place, character) in id.iter_mut().zip(PREFIX.iter().chain(&digits)) {
            *place = *character;
        }
        Self(id)
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl FromStr for KeyStoreId {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Self, Malformed> {
        let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let digits = text.as_bytes().strip_prefix(PREFIX);
        match text.as_bytes().try_into() {
            Ok(id) if digits.is_some_and(|digits| digits.iter().all(is_digit)) => Ok(Self(id)),
            _ => Err(malformed(
                "a custom key store id must be cks- followed by 17 hexadecimal digits",
            )),
        }
    }
}

impl fmt::Display for KeyStoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for KeyStoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

names!(
    /// The kind of a custom key store.
    KeyStoreType {
        /// A cluster of HSMs.
        AwsCloudHsm = "AWS_CLOUDHSM",
        /// An external key manager behind an XKS proxy.
        ExternalKeyStore = "EXTERNAL_KEY_STORE",
    }
    "not a custom key store type"
);

names!(
    /// The connection state of a custom key store. AWS also has `DISCONNECTING`, but here a key store is
    /// disconnected by the time that DisconnectCustomKeyStore returns.
    ConnectionState {
        /// Keys can be created and used.
        Connected = "CONNECTED",
        /// The leader is testing the connection.
        Connecting = "CONNECTING",
        /// The attempt to connect failed. The key store must be disconnected before the next attempt.
        Failed = "FAILED",
        /// The key store is new, was disconnected, or was restored from a backup.
        Disconnected = "DISCONNECTED",
    }
    "not a connection state"
);

names!(
    /// Why an attempt to connect failed. AWS has further codes for subnets, VPC endpoints and the users of
    /// CloudHSM, which have no cause here.
    ConnectionErrorCode {
        /// An HSM rejected the password, or the proxy rejected the credential.
        InvalidCredentials = "INVALID_CREDENTIALS",
        /// A node's configuration lacks the HSM cluster.
        ClusterNotFound = "CLUSTER_NOT_FOUND",
        /// No HSM responded in time.
        NetworkErrors = "NETWORK_ERRORS",
        /// Any other cause, such as a PKCS#11 module that does not load.
        InternalError = "INTERNAL_ERROR",
        /// HSMs responded, but none of them can serve keys.
        InsufficientCloudHsmHsms = "INSUFFICIENT_CLOUDHSM_HSMS",
        /// An HSM has locked the PIN.
        UserLockedOut = "USER_LOCKED_OUT",
        /// An HSM's token has no user PIN.
        UserNotFound = "USER_NOT_FOUND",
        /// The proxy's authorization rules deny the request.
        XksProxyAccessDenied = "XKS_PROXY_ACCESS_DENIED",
        /// The proxy cannot be reached, or reports that all its key managers are unavailable.
        XksProxyNotReachable = "XKS_PROXY_NOT_REACHABLE",
        /// The proxy's response cannot be interpreted.
        XksProxyInvalidResponse = "XKS_PROXY_INVALID_RESPONSE",
        /// The proxy does not know the URI path, or the node's configuration does not permit the URI.
        XksProxyInvalidConfiguration = "XKS_PROXY_INVALID_CONFIGURATION",
        /// The proxy did not respond in time.
        XksProxyTimedOut = "XKS_PROXY_TIMED_OUT",
        /// The TLS handshake with the proxy failed.
        XksProxyInvalidTlsConfiguration = "XKS_PROXY_INVALID_TLS_CONFIGURATION",
    }
    "not a connection error code"
);

names!(
    /// An AWS exception that concerns a custom key store or one of its keys.
    KeyStoreException {
        /// The account has no key store with this id or name.
        NotFound = "CustomKeyStoreNotFoundException",
        /// The connection state does not allow the operation.
        InvalidState = "CustomKeyStoreInvalidStateException",
        /// Another key store of the account has the name.
        NameInUse = "CustomKeyStoreNameInUseException",
        /// The key store to delete still has keys.
        HasKeys = "CustomKeyStoreHasCMKsException",
        /// Another key store uses the HSM cluster.
        ClusterInUse = "CloudHsmClusterInUseException",
        /// Too few HSMs are configured or in service.
        ClusterInvalidConfiguration = "CloudHsmClusterInvalidConfigurationException",
        /// The node's configuration has no such HSM cluster for the account.
        ClusterNotFound = "CloudHsmClusterNotFoundException",
        /// The new HSM cluster has another trust anchor than the key store.
        ClusterNotRelated = "CloudHsmClusterNotRelatedException",
        /// The certificate is not the trust anchor of the HSM cluster.
        IncorrectTrustAnchor = "IncorrectTrustAnchorException",
        /// Another key of the key store uses the external key.
        XksKeyAlreadyInUse = "XksKeyAlreadyInUseException",
        /// The external key is not an enabled AES-256 key for encryption and decryption.
        XksKeyInvalidConfiguration = "XksKeyInvalidConfigurationException",
        /// The proxy does not support GetKeyMetadata. The XKS specification names this exception, but the
        /// service model of AWS KMS does not.
        XksKeyInvalidResponse = "XksKeyInvalidResponseException",
        /// The proxy does not know the external key.
        XksKeyNotFound = "XksKeyNotFoundException",
        /// The proxy rejected the credential.
        XksProxyIncorrectAuthenticationCredential = "XksProxyIncorrectAuthenticationCredentialException",
        /// The proxy, or the node's entry for it, is not configured correctly.
        XksProxyInvalidConfiguration = "XksProxyInvalidConfigurationException",
        /// The proxy's response cannot be interpreted.
        XksProxyInvalidResponse = "XksProxyInvalidResponseException",
        /// Another key store uses the same endpoint and path.
        XksProxyUriInUse = "XksProxyUriInUseException",
        /// The proxy cannot be reached.
        XksProxyUriUnreachable = "XksProxyUriUnreachableException",
        /// A cryptographic operation failed in the key store. The message gives the cause.
        OperationFailed = "KMSInvalidStateException",
        /// No HSM can serve the key at present. The caller can retry.
        KeyUnavailable = "KeyUnavailableException",
    }
    "not an exception of custom key stores"
);
