//! The BatchReEncrypt operation.

use super::batch::{BatchRequest, Item, MemberNames, Shared, Subject, Work, run_batch};
use super::cipher::ciphertext_parameter;
use super::re_encrypt::re_encryption_keys;
use crate::Decoded;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::audit::AuditPayload;
use kms_service::authorization::Authorizer;
use kms_service::validation::grant_tokens;
use kms_service::{Call, Service};

/// Runs ReEncrypt for each item.
pub(crate) async fn batch_re_encrypt(
    service: &Service,
    call: Call,
    request: Result<Decoded<v1::BatchReEncryptRequest>, OperationError>,
) -> Result<v1::BatchReEncryptResponse, OperationError> {
    let batch = run_batch(service, "BatchReEncrypt", call, request).await?;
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

    fn source(&self) -> Option<Shared<'_>> {
        Some(source(self))
    }

    fn check_shared(&self) -> Result<(), KmsError> {
        grant_tokens(&self.grant_tokens)?;
        source(self).check_key_id()?;
        destination(self).check_key_id()
    }

    fn check_data(&self, ciphertext: &[u8]) -> Result<(), KmsError> {
        ciphertext_parameter(Some(ciphertext)).map(drop)
    }

    fn check_subject(&self, subject: &Subject) -> Result<(), KmsError> {
        source(self).for_decrypting(subject)?;
        destination(self).for_encrypting(subject).map(drop)
    }

    fn decide(
        &self,
        service: &Service,
        authorizer: &Authorizer<'_>,
        subject: &Subject,
        ciphertext: &[u8],
    ) -> Result<Work, OperationError> {
        let decrypting = source(self).for_decrypting(subject)?;
        let encrypting = destination(self).for_encrypting(subject)?;
        let input = decrypting.input(ciphertext);
        let target = encrypting.target();
        let (from, to) = re_encryption_keys(service, authorizer, &input, &target)?;
        Ok(Work::ReEncrypt(from, to, self.dry_run))
    }

    fn single_request(&self, subject: &Subject) -> Box<dyn AuditPayload + Send + Sync> {
        Box::new(v1::ReEncryptRequest {
            source_key_id: self.source_key_id.clone(),
            source_encryption_context: source(self).context_of(&subject.source_context),
            source_encryption_algorithm: self.source_encryption_algorithm.clone(),
            destination_key_id: self.destination_key_id.clone(),
            destination_encryption_context: destination(self).context_of(&subject.destination_context),
            destination_encryption_algorithm: self.destination_encryption_algorithm.clone(),
            dry_run: self.dry_run,
            ..Default::default()
        })
    }
}

/// Returns the parameters that all items share for decrypting.
fn source(request: &v1::BatchReEncryptRequest) -> Shared<'_> {
    Shared {
        names: &MemberNames::SOURCE,
        key_id: request.source_key_id.as_deref(),
        context: &request.source_encryption_context,
        algorithm: request.source_encryption_algorithm.as_deref(),
    }
}

/// Returns the parameters that all items share for encrypting.
fn destination(request: &v1::BatchReEncryptRequest) -> Shared<'_> {
    Shared {
        names: &MemberNames::DESTINATION,
        key_id: Some(&request.destination_key_id),
        context: &request.destination_encryption_context,
        algorithm: request.destination_encryption_algorithm.as_deref(),
    }
}
