//! The Encrypt operation.

use super::cipher::{EncryptionTarget, algorithm, plaintext_parameter, target_key};
use super::loaded_key::encrypt_bytes;
use kms_crypto::SecretBytes;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{grant_tokens, new_encryption_context};
use kms_service::{Call, Service};

/// Encrypts 1 to 4,096 bytes under the key's current material.
pub(crate) async fn encrypt(
    service: &Service,
    call: &Call,
    request: v1::EncryptRequest,
) -> Result<v1::EncryptResponse, OperationError> {
    let plaintext = SecretBytes::from_vec(request.plaintext);
    plaintext_parameter(plaintext.expose())?;
    grant_tokens(&request.grant_tokens)?;
    let context = new_encryption_context(request.encryption_context)?;
    let algorithm = algorithm(
        "encryptionAlgorithm",
        request.encryption_algorithm.as_deref(),
        &context,
    )?;

    let target = EncryptionTarget {
        key_id: &request.key_id,
        algorithm,
        context: &context,
    };
    let plaintext = plaintext.expose();
    let dry_run = request.dry_run;
    let encrypted = service.read_then_run(
        call,
        |authorizer| target_key(service, authorizer, &target),
        |key| async move { Ok((encrypt_bytes(service, call, &key, plaintext, dry_run).await?, key)) },
    );
    let (ciphertext_blob, key) = encrypted.await?;

    service.record_key_use(call, key.key);
    Ok(v1::EncryptResponse {
        ciphertext_blob,
        key_id: key.key_arn,
        encryption_algorithm: algorithm.as_str().to_owned(),
    })
}
