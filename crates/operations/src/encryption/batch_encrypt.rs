//! The BatchEncrypt operation.

use super::batch::{BatchRequest, Item, MemberNames, Shared, Subject, Work, run_batch};
use super::cipher::{plaintext_parameter, target_key};
use crate::Decoded;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::audit::AuditPayload;
use kms_service::authorization::Authorizer;
use kms_service::validation::grant_tokens;
use kms_service::{Call, Service};

/// Runs Encrypt for each item.
pub(crate) async fn batch_encrypt(
    service: &Service,
    call: Call,
    request: Result<Decoded<v1::BatchEncryptRequest>, OperationError>,
) -> Result<v1::BatchEncryptResponse, OperationError> {
    let batch = run_batch(service, "BatchEncrypt", call, request).await?;
    let results = batch.items.into_iter().map(|item| v1::BatchEncryptResult {
        ciphertext_blob: item.ciphertext_blob,
        error_code: item.error_code,
        error_message: item.error_message,
    });
    Ok(v1::BatchEncryptResponse {
        results: results.collect(),
        key_id: batch.key_arn,
    })
}

impl BatchRequest for v1::BatchEncryptRequest {
    fn take_items(&mut self) -> Vec<Item> {
        let items = std::mem::take(&mut self.items).into_iter();
        items
            .map(|item| Item::from_plaintext(item.plaintext, item.encryption_context))
            .collect()
    }

    fn check_shared(&self) -> Result<(), KmsError> {
        grant_tokens(&self.grant_tokens)?;
        shared(self).check_key_id()
    }

    fn check_data(&self, plaintext: &[u8]) -> Result<(), KmsError> {
        plaintext_parameter(plaintext)
    }

    fn check_subject(&self, subject: &Subject) -> Result<(), KmsError> {
        shared(self).for_encrypting(subject).map(drop)
    }

    fn decide(
        &self,
        service: &Service,
        authorizer: &Authorizer<'_>,
        subject: &Subject,
        _: &[u8],
    ) -> Result<Work, OperationError> {
        let parameters = shared(self).for_encrypting(subject)?;
        let key = target_key(service, authorizer, &parameters.target())?;
        Ok(Work::Encrypt(key, self.dry_run))
    }

    fn single_request(&self, subject: &Subject) -> Box<dyn AuditPayload + Send + Sync> {
        Box::new(v1::EncryptRequest {
            key_id: self.key_id.clone(),
            encryption_context: shared(self).context_of(&subject.destination_context),
            encryption_algorithm: self.encryption_algorithm.clone(),
            dry_run: self.dry_run,
            ..Default::default()
        })
    }
}

/// Returns the parameters that all items share.
fn shared(request: &v1::BatchEncryptRequest) -> Shared<'_> {
    Shared {
        names: &MemberNames::PLAIN,
        key_id: Some(&request.key_id),
        context: &request.encryption_context,
        algorithm: request.encryption_algorithm.as_deref(),
    }
}
