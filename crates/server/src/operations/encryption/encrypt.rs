//! The Encrypt operation.

use super::cipher::{EncryptionTarget, algorithm, plaintext_parameter};
use crate::errors::OperationError;
use crate::service::validation::{grant_tokens, new_encryption_context};
use crate::service::{Call, Service};
use kms_crypto::SecretBytes;
use kms_proto::kms::v1;

impl Service {
    /// Encrypts 1 to 4,096 bytes under the key's current material.
    pub async fn encrypt(
        &self,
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
        let (plaintext, dry_run) = (plaintext.expose(), request.dry_run);
        let encrypted = self.read_then_run(
            call,
            |authorizer| self.target_key(authorizer, &target),
            |key| async move { Ok((self.encrypt_bytes(call, &key, plaintext, dry_run).await?, key)) },
        );
        let (ciphertext_blob, key) = encrypted.await?;
        self.record_key_use(call, key.key);
        Ok(v1::EncryptResponse {
            ciphertext_blob,
            key_id: key.key_arn,
            encryption_algorithm: algorithm.as_str().to_owned(),
        })
    }
}
