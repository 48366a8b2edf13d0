//! The BatchReEncrypt operation.

use super::batch::{BatchRequest, Item, Subject, Work, check_key_id, only_context, own_or_shared};
use super::cipher::{DecryptionInput, EncryptionTarget, algorithm, ciphertext_parameter};
use crate::audit::AuditPayload;
use crate::errors::OperationError;
use crate::service::authorization::Authorizer;
use crate::service::batch::Decoded;
use crate::service::validation::{encryption_context, grant_tokens, new_encryption_context};
use crate::service::{Call, Service};
use kms_domain::vocabulary::{EncryptionAlgorithm, EncryptionContext};
use kms_domain::{KmsError, Operation};
use kms_proto::kms::v1;

impl Service {
    /// Runs ReEncrypt for each item.
    pub(crate) async fn batch_re_encrypt(
        &self,
        call: Result<Call, OperationError>,
        request: Result<Decoded<v1::BatchReEncryptRequest>, OperationError>,
    ) -> Result<v1::BatchReEncryptResponse, OperationError> {
        let batch = self
            .run_batch(("BatchReEncrypt", Operation::ReEncrypt), call, request)
            .await?;
        let results = batch.items.into_iter().map(|item| v1::BatchReEncryptResult {
            ciphertext_blob: item.ciphertext_blob,
            source_key_id: item.source_key_arn,
            error_code: item.error_code,
            error_message: item.error_message,
        });
        Ok(v1::BatchReEncryptResponse {
            results: results.collect(),
            key_id: batch.key_arn,
        })
    }
}

impl BatchRequest for v1::BatchReEncryptRequest {
    fn take_items(&mut self) -> Vec<Item> {
        let items = std::mem::take(&mut self.items).into_iter();
        items
            .map(|item| {
                Item::from_ciphertext(
                    item.ciphertext_blob,
                    item.source_encryption_context,
                    item.destination_encryption_context,
                )
            })
            .collect()
    }

    fn check_shared(&self) -> Result<(), KmsError> {
        grant_tokens(&self.grant_tokens)?;
        check_key_id("sourceKeyId", self.source_key_id.as_deref())?;
        check_key_id("destinationKeyId", Some(&self.destination_key_id))
    }

    fn check_data(&self, ciphertext: &[u8]) -> Result<(), KmsError> {
        ciphertext_parameter(Some(ciphertext)).map(drop)
    }

    fn check_subject(&self, subject: &Subject) -> Result<(), KmsError> {
        source(self, subject)?;
        destination(self, subject).map(drop)
    }

    fn decide(
        &self,
        service: &Service,
        authorizer: &Authorizer<'_>,
        subject: &Subject,
        ciphertext: &[u8],
    ) -> Result<Work, OperationError> {
        let (context, algorithm) = source(self, subject)?;
        let input = DecryptionInput {
            ciphertext,
            algorithm,
            context: &context,
            key_member: "sourceKeyId",
            key_id: self.source_key_id.as_deref(),
        };
        let (context, algorithm) = destination(self, subject)?;
        let target = EncryptionTarget {
            key_id: &self.destination_key_id,
            algorithm,
            context: &context,
        };
        let (from, to) = service.re_encryption_keys(authorizer, &input, &target)?;
        Ok(Work::ReEncrypt(from, to, self.dry_run))
    }

    fn single_request(&self, subject: &Subject) -> Box<dyn AuditPayload + Send + Sync> {
        Box::new(v1::ReEncryptRequest {
            source_key_id: self.source_key_id.clone(),
            source_encryption_context: own_or_shared(
                &subject.source_context,
                &self.source_encryption_context,
            ),
            source_encryption_algorithm: self.source_encryption_algorithm.clone(),
            destination_key_id: self.destination_key_id.clone(),
            destination_encryption_context: own_or_shared(
                &subject.destination_context,
                &self.destination_encryption_context,
            ),
            destination_encryption_algorithm: self.destination_encryption_algorithm.clone(),
            dry_run: self.dry_run,
            ..Default::default()
        })
    }
}

/// Validates a group's encryption context and algorithm for decrypting.
fn source(
    request: &v1::BatchReEncryptRequest,
    subject: &Subject,
) -> Result<(EncryptionContext, EncryptionAlgorithm), KmsError> {
    let pairs = only_context(
        "SourceEncryptionContext",
        &subject.source_context,
        &request.source_encryption_context,
    )?;
    let context = encryption_context(pairs)?;
    let algorithm = algorithm(
        "sourceEncryptionAlgorithm",
        request.source_encryption_algorithm.as_deref(),
        &context,
    )?;
    Ok((context, algorithm))
}

/// Validates a group's encryption context and algorithm for encrypting.
fn destination(
    request: &v1::BatchReEncryptRequest,
    subject: &Subject,
) -> Result<(EncryptionContext, EncryptionAlgorithm), KmsError> {
    let pairs = only_context(
        "DestinationEncryptionContext",
        &subject.destination_context,
        &request.destination_encryption_context,
    )?;
    let context = new_encryption_context(pairs)?;
    let algorithm = algorithm(
        "destinationEncryptionAlgorithm",
        request.destination_encryption_algorithm.as_deref(),
        &context,
    )?;
    Ok((context, algorithm))
}
