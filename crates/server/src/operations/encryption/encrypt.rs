//! The Encrypt operation.

use super::cipher::algorithm;
use crate::errors::OperationError;
use crate::service::validation::{blob_within, grant_tokens, new_encryption_context};
use crate::service::{Call, Service};
use kms_domain::limits::PLAINTEXT_BYTES_MAX;
use kms_proto::kms::v1;
use zeroize::Zeroizing;

impl Service {
    /// Encrypts 1 to 4,096 bytes under the key's current material.
    pub async fn encrypt(
        &self,
        call: &Call,
        request: v1::EncryptRequest,
    ) -> Result<v1::EncryptResponse, OperationError> {
        let plaintext = Zeroizing::new(request.plaintext);
        blob_within("plaintext", &plaintext, 1, PLAINTEXT_BYTES_MAX)?;
        grant_tokens(&request.grant_tokens)?;
        let context = new_encryption_context(request.encryption_context)?;
        let algorithm = algorithm(
            "encryptionAlgorithm",
            request.encryption_algorithm.as_deref(),
            &context,
        )?;
        let (context, plaintext, dry_run) = (&context, plaintext.as_slice(), request.dry_run);
        let encrypted = self.read_then_run(
            call,
            |authorizer| {
                let key = authorizer
                    .with_encryption_context(context)
                    .usable_key(&request.key_id, algorithm)?;
                self.encryption_key(key, algorithm)
            },
            |key| async move { self.encrypt_bytes(call, &key, context, plaintext, dry_run).await },
        );
        let encrypted = encrypted.await?;
        self.record_key_use(call, encrypted.key);
        Ok(v1::EncryptResponse {
            ciphertext_blob: encrypted.ciphertext,
            key_id: encrypted.key_arn,
            encryption_algorithm: algorithm.to_string(),
        })
    }
}
