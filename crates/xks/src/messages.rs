//! The JSON bodies of the four operations and of errors.
//!
//! Unknown members are ignored, because the specification allows new ones. Deserialization checks only types
//! and Base64; the receiver checks lengths and values.

use serde::{Deserialize, Serialize};

pub use crate::binary::Binary;

/// The only `encryptionAlgorithm`.
pub const AES_GCM: &str = "AES_GCM";
/// The only `ciphertextDataIntegrityValueAlgorithm`.
pub const SHA_256: &str = "SHA_256";
/// The only `keySpec` that KMS accepts.
pub const AES_256: &str = "AES_256";
/// The `keyUsage` that permits Encrypt.
pub const ENCRYPT: &str = "ENCRYPT";
/// The `keyUsage` that permits Decrypt.
pub const DECRYPT: &str = "DECRYPT";

/// An operation of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// `PATH/keys/ID/metadata`
    GetKeyMetadata,
    /// `PATH/keys/ID/encrypt`
    Encrypt,
    /// `PATH/keys/ID/decrypt`
    Decrypt,
    /// `PATH/health`
    GetHealthStatus,
}

impl Operation {
    /// Returns the name in the specification.
    pub fn name(self) -> &'static str {
        match self {
            Self::GetKeyMetadata => "GetKeyMetadata",
            Self::Encrypt => "Encrypt",
            Self::Decrypt => "Decrypt",
            Self::GetHealthStatus => "GetHealthStatus",
        }
    }

    /// Returns the last segment of the request's path.
    pub fn path_segment(self) -> &'static str {
        match self {
            Self::GetKeyMetadata => "metadata",
            Self::Encrypt => "encrypt",
            Self::Decrypt => "decrypt",
            Self::GetHealthStatus => "health",
        }
    }
}

/// The KMS call that caused a request, for the proxy's log and its own authorization.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RequestMetadata {
    /// The caller of KMS. Required except in GetHealthStatus.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aws_principal_arn: Option<String>,
    /// The caller's VPC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aws_source_vpc: Option<String>,
    /// The caller's VPC endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aws_source_vpce: Option<String>,
    /// The KMS key. Required in Encrypt and Decrypt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kms_key_arn: Option<String>,
    /// The KMS operation, or `KmsHealthCheck`.
    pub kms_operation: String,
    /// The id of the KMS request.
    pub kms_request_id: String,
    /// The AWS service that called KMS for the principal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kms_via_service: Option<String>,
}

/// The request of GetKeyMetadata and of GetHealthStatus.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MetadataRequest {
    /// The KMS call.
    pub request_metadata: RequestMetadata,
}

/// The response of GetKeyMetadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyMetadataResponse {
    /// The type of the key, such as [`AES_256`].
    pub key_spec: String,
    /// The operations that the key supports, such as [`ENCRYPT`] and [`DECRYPT`].
    pub key_usage: Vec<String>,
    /// Whether the key can be used.
    pub key_status: KeyStatus,
}

/// The state of an external key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum KeyStatus {
    /// The key can be used.
    Enabled,
    /// The key cannot be used.
    Disabled,
}

/// The request of Encrypt.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EncryptRequest {
    /// The KMS call.
    pub request_metadata: RequestMetadata,
    /// The data to encrypt.
    pub plaintext: Binary,
    /// Always [`AES_GCM`].
    pub encryption_algorithm: String,
    /// Data that Decrypt must present again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub additional_authenticated_data: Option<Binary>,
    /// [`SHA_256`] to request an integrity value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ciphertext_data_integrity_value_algorithm: Option<String>,
}

/// The response of Encrypt.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EncryptResponse {
    /// As long as the plaintext.
    pub ciphertext: Binary,
    /// The proxy's own data, which Decrypt must present again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ciphertext_metadata: Option<Binary>,
    /// The IV that the key manager generated.
    pub initialization_vector: Binary,
    /// The GCM tag.
    pub authentication_tag: Binary,
    /// The [integrity value](crate::integrity_value), if it was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ciphertext_data_integrity_value: Option<Binary>,
}

/// The request of Decrypt.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DecryptRequest {
    /// The KMS call.
    pub request_metadata: RequestMetadata,
    /// As Encrypt returned it.
    pub ciphertext: Binary,
    /// As Encrypt returned it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ciphertext_metadata: Option<Binary>,
    /// Always [`AES_GCM`].
    pub encryption_algorithm: String,
    /// As it was sent to Encrypt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub additional_authenticated_data: Option<Binary>,
    /// As Encrypt returned it.
    pub initialization_vector: Binary,
    /// As Encrypt returned it.
    pub authentication_tag: Binary,
}

/// The response of Decrypt.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DecryptResponse {
    /// As long as the ciphertext.
    pub plaintext: Binary,
}

/// The response of GetHealthStatus.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HealthResponse {
    /// The number of proxy instances, at least 1.
    pub xks_proxy_fleet_size: u64,
    /// The vendor of the proxy.
    pub xks_proxy_vendor: String,
    /// The product and version of the proxy.
    pub xks_proxy_model: String,
    /// The vendor of the key managers.
    pub ekm_vendor: String,
    /// One to ten key managers.
    pub ekm_fleet_details: Vec<KeyManager>,
}

/// One external key manager behind a proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyManager {
    /// Its id within the fleet.
    pub id: String,
    /// Its product and version.
    pub model: String,
    /// The result of the proxy's own check.
    pub health_status: HealthStatus,
}

/// The health of an external key manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum HealthStatus {
    /// It is healthy.
    Active,
    /// It is unhealthy, but serves requests.
    Degraded,
    /// It serves no requests.
    Unavailable,
}

/// The body of every error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ErrorResponse {
    /// An [`ErrorName`](crate::ErrorName).
    pub error_name: String,
    /// Details in printable ASCII.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_message: Option<String>,
}
