//! Parses and validates a proxy's responses. No error quotes a successful response, which can hold a
//! plaintext.

use serde::de::DeserializeOwned;

use super::error::printable;
use super::{CallError, Ciphertext};
use crate::limits::{IV_BYTES, KEY_MANAGERS_MAX, KEY_USAGES_MAX, METADATA_BYTES_MAX, TAG_BYTES};
use crate::messages::{
    Binary, DecryptResponse, EncryptResponse, ErrorResponse, HealthResponse, KeyMetadataResponse,
};
use crate::{ErrorName, integrity_value};

/// The longest accepted body. A valid one needs about 6 KiB.
pub const BODY_BYTES_MAX: usize = 32 * 1024;

/// A complete HTTP response.
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body, of at most [`BODY_BYTES_MAX`].
    pub body: bytes::Bytes,
}

impl Response {
    /// Reads the response of GetHealthStatus. Its texts become printable ASCII.
    pub fn health(&self) -> Result<HealthResponse, CallError> {
        let mut health: HealthResponse = self.parse()?;
        require(health.xks_proxy_fleet_size > 0, "xksProxyFleetSize is 0")?;
        let count = health.ekm_fleet_details.len();
        require(
            (1..=KEY_MANAGERS_MAX).contains(&count),
            "ekmFleetDetails does not have 1 to 10 entries",
        )?;
        let managers = health
            .ekm_fleet_details
            .iter_mut()
            .flat_map(|manager| [&mut manager.id, &mut manager.model]);
        for text in managers.chain([
            &mut health.xks_proxy_vendor,
            &mut health.xks_proxy_model,
            &mut health.ekm_vendor,
        ]) {
            *text = printable(&*text);
        }
        Ok(health)
    }

    /// Reads the response of GetKeyMetadata.
    pub fn key_metadata(&self) -> Result<KeyMetadataResponse, CallError> {
        let key: KeyMetadataResponse = self.parse()?;
        require(
            key.key_usage.len() <= KEY_USAGES_MAX,
            "keyUsage has more than 10 values",
        )?;
        Ok(key)
    }

    /// Reads the response of Encrypt for the given request.
    pub fn ciphertext(&self, aad: &[u8], plaintext: &[u8]) -> Result<Ciphertext, CallError> {
        let response: EncryptResponse = self.parse()?;
        let iv = response.initialization_vector;
        let body = response.ciphertext;
        let tag = response.authentication_tag;
        let metadata = response.ciphertext_metadata.unwrap_or_default();

        require(
            IV_BYTES.contains(&iv.len()),
            "initializationVector does not have 12 or 16 bytes",
        )?;
        require(tag.len() == TAG_BYTES, "authenticationTag does not have 16 bytes")?;
        require(
            metadata.len() <= METADATA_BYTES_MAX,
            "ciphertextMetadata has more than 20 bytes",
        )?;
        require(
            body.len() == plaintext.len(),
            "ciphertext is not as long as the plaintext",
        )?;
        // A shorter ciphertext can equal its plaintext by chance.
        require(
            body.len() < TAG_BYTES || *body != *plaintext,
            "ciphertext equals the plaintext",
        )?;

        let presented = response.ciphertext_data_integrity_value;
        require(presented.is_some(), "ciphertextDataIntegrityValue is missing")?;
        let expected = integrity_value(aad, &metadata, &iv, &body, &tag);
        require(
            presented.as_deref() == Some(&expected[..]),
            "ciphertextDataIntegrityValue does not match",
        )?;

        Ok(Ciphertext {
            iv,
            metadata,
            body,
            tag,
        })
    }

    /// Reads the response of Decrypt for a ciphertext of the given length.
    pub fn plaintext(&self, length_bytes: usize) -> Result<Binary, CallError> {
        let DecryptResponse { plaintext } = self.parse()?;
        require(
            plaintext.len() == length_bytes,
            "plaintext is not as long as the ciphertext",
        )?;
        Ok(plaintext)
    }

    fn parse<T: DeserializeOwned>(&self) -> Result<T, CallError> {
        match self.status {
            200 => serde_json::from_slice(&self.body).map_err(|error| {
                // Only this message of serde is certain to contain no value.
                let text = error.to_string();
                CallError::InvalidResponse(if text.starts_with("missing field") {
                    text
                } else {
                    format!(
                        "the body is not the expected JSON, at line {} column {}",
                        error.line(),
                        error.column()
                    )
                })
            }),
            status @ 300..400 => Err(CallError::InvalidResponse(format!(
                "HTTP status {status}; redirects are not followed"
            ))),
            status => Err(self.error().unwrap_or_else(|| {
                CallError::InvalidResponse(format!(
                    "HTTP status {status} without an errorName of the specification"
                ))
            })),
        }
    }

    /// Reads an error response. As in AWS KMS, the name decides and the status code does not.
    fn error(&self) -> Option<CallError> {
        let response: ErrorResponse = serde_json::from_slice(&self.body).ok()?;
        let name = ErrorName::parse(&response.error_name)?;
        Some(CallError::Proxy {
            name,
            message: response.error_message.map(printable),
        })
    }
}

fn require(holds: bool, otherwise: &str) -> Result<(), CallError> {
    if holds {
        Ok(())
    } else {
        Err(CallError::InvalidResponse(otherwise.to_owned()))
    }
}
