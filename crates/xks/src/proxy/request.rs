//! Parses and validates the bodies of requests.

use serde::de::DeserializeOwned;

use super::Rejection;
use crate::ErrorName;
use crate::limits::{AAD_BYTES_MAX, ARN_CHARS_MAX, PLAINTEXT_BYTES_MAX};
use crate::messages::{
    AES_GCM, Binary, DecryptRequest, EncryptRequest, MetadataRequest, Operation, RequestMetadata, SHA_256,
};

/// A valid request for an operation on a key. The cipher checks the lengths of a ciphertext's other parts.
#[derive(Debug)]
pub enum KeyRequest {
    /// GetKeyMetadata.
    Metadata(MetadataRequest),
    /// Encrypt.
    Encrypt(EncryptRequest),
    /// Decrypt.
    Decrypt(DecryptRequest),
}

impl KeyRequest {
    /// Parses the body of `operation`. GetHealthStatus has no parameters and is parsed like GetKeyMetadata.
    ///
    /// # Errors
    /// ValidationException for a malformed or incomplete body, and UnsupportedOperationException for a value
    /// that is longer than the specification requires a proxy to accept.
    pub fn parse(operation: Operation, body: &[u8]) -> Result<Self, Rejection> {
        let request = match operation {
            Operation::GetKeyMetadata | Operation::GetHealthStatus => Self::Metadata(from_json(body)?),
            Operation::Encrypt => Self::Encrypt(from_json(body)?),
            Operation::Decrypt => Self::Decrypt(from_json(body)?),
        };
        request.validate()?;
        Ok(request)
    }

    /// The KMS call that caused the request.
    pub fn metadata(&self) -> &RequestMetadata {
        match self {
            Self::Metadata(request) => &request.request_metadata,
            Self::Encrypt(request) => &request.request_metadata,
            Self::Decrypt(request) => &request.request_metadata,
        }
    }

    fn validate(&self) -> Result<(), Rejection> {
        let metadata = self.metadata();
        check_arn("awsPrincipalArn", metadata.aws_principal_arn.as_deref())?;

        let (algorithm, (member, data), aad) = match self {
            Self::Metadata(_) => return Ok(()),
            Self::Encrypt(request) => {
                let integrity = request.ciphertext_data_integrity_value_algorithm.as_deref();
                if integrity.is_some_and(|algorithm| algorithm != SHA_256) {
                    return Err(invalid(format!(
                        "ciphertextDataIntegrityValueAlgorithm must be {SHA_256}"
                    )));
                }
                let data = ("plaintext", &request.plaintext);
                (
                    &request.encryption_algorithm,
                    data,
                    &request.additional_authenticated_data,
                )
            }
            Self::Decrypt(request) => {
                let data = ("ciphertext", &request.ciphertext);
                (
                    &request.encryption_algorithm,
                    data,
                    &request.additional_authenticated_data,
                )
            }
        };

        check_arn("kmsKeyArn", metadata.kms_key_arn.as_deref())?;
        if algorithm != AES_GCM {
            return Err(invalid(format!("encryptionAlgorithm must be {AES_GCM}")));
        }
        check_length(member, data.len(), PLAINTEXT_BYTES_MAX)?;
        let aad_bytes = aad.as_ref().map_or(0, |aad: &Binary| aad.len());
        check_length("additionalAuthenticatedData", aad_bytes, AAD_BYTES_MAX)
    }
}

/// Checks the body of GetHealthStatus. The specification lists no ValidationException for this operation, but
/// it requires the metadata, and AWS's test client expects that error without it.
///
/// # Errors
/// ValidationException for a malformed or incomplete body.
pub fn check_health_request(body: &[u8]) -> Result<(), Rejection> {
    from_json::<MetadataRequest>(body).map(drop)
}

fn invalid(message: String) -> Rejection {
    Rejection::new(ErrorName::Validation, message)
}

fn from_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Rejection> {
    serde_json::from_slice(body).map_err(|error| {
        // Other messages of the parser quote values, which may be plaintexts.
        let text = error.to_string();
        let quotes_nothing = !error.is_data()
            || ["missing field", "duplicate field", "invalid Base64"]
                .iter()
                .any(|start| text.starts_with(start));
        invalid(if quotes_nothing {
            format!("the request body is invalid: {text}")
        } else {
            format!(
                "the request body is invalid: a value has the wrong type at line {} column {}",
                error.line(),
                error.column()
            )
        })
    })
}

fn check_arn(member: &str, arn: Option<&str>) -> Result<(), Rejection> {
    let arn = arn.ok_or_else(|| invalid(format!("requestMetadata lacks {member}")))?;
    check_length(member, arn.len(), ARN_CHARS_MAX)
}

fn check_length(member: &str, bytes: usize, bytes_max: usize) -> Result<(), Rejection> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let message = format!("{member} has {bytes} bytes, and this proxy supports at most {bytes_max}");
    Err(Rejection::new(ErrorName::UnsupportedOperation, message))
}
