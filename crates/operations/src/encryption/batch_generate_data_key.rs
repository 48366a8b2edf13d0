//! The BatchGenerateDataKey operation.

use super::batch::{BatchRequest, Item, MemberNames, Shared, Subject, Work, run_batch};
use super::data_key::{DataKeyTarget, data_key_encryption_key, length};
use crate::Decoded;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::audit::AuditPayload;
use kms_service::authorization::Authorizer;
use kms_service::validation::{grant_tokens, reject_recipient};
use kms_service::{Call, Service};

/// Runs GenerateDataKey for each item.
pub(crate) async fn batch_generate_data_key(
    service: &Service,
    call: Call,
    request: Result<Decoded<v1::BatchGenerateDataKeyRequest>, OperationError>,
) -> Result<v1::BatchGenerateDataKeyResponse, OperationError> {
    let batch = run_batch(service, "BatchGenerateDataKey", call, request).await?;
    let results = batch
        .items
        .into_iter()
        .map(|item| v1::BatchGenerateDataKeyResult {
            ciphertext_blob: item.ciphertext_blob,
            plaintext: item.plaintext,
            error_code: item.error_code,
            error_message: item.error_message,
        });
    Ok(v1::BatchGenerateDataKeyResponse {
        results: results.collect(),
        key_id: batch.key_arn,
    })
}

impl BatchRequest for v1::BatchGenerateDataKeyRequest {
    fn take_items(&mut self) -> Vec<Item> {
        let items = std::mem::take(&mut self.items).into_iter();
        items
            .map(|item| Item::from_plaintext(Vec::new(), item.encryption_context))
            .collect()
    }

    fn check_shared(&self) -> Result<(), KmsError> {
        reject_recipient(self.recipient.as_ref())?;
        grant_tokens(&self.grant_tokens)?;
        shared(self).check_key_id()
    }

    fn check_data(&self, _: &[u8]) -> Result<(), KmsError> {
        Ok(())
    }

    fn check_subject(&self, subject: &Subject) -> Result<(), KmsError> {
        shared(self).for_encrypting(subject)?;
        length(self.number_of_bytes, self.key_spec.as_deref()).map(drop)
    }

    fn decide(
        &self,
        service: &Service,
        authorizer: &Authorizer<'_>,
        subject: &Subject,
        _: &[u8],
    ) -> Result<Work, OperationError> {
        let parameters = shared(self).for_encrypting(subject)?;
        let target = DataKeyTarget {
            key_id: &self.key_id,
            context: &parameters.context,
            dry_run: self.dry_run,
        };
        let length = length(self.number_of_bytes, self.key_spec.as_deref())?;
        let key = data_key_encryption_key(service, authorizer, &target)?;
        Ok(Work::GenerateDataKey(key, length))
    }

    fn single_request(&self, subject: &Subject) -> Box<dyn AuditPayload + Send + Sync> {
        Box::new(v1::GenerateDataKeyRequest {
            key_id: self.key_id.clone(),
            encryption_context: shared(self).context_of(&subject.destination_context),
            number_of_bytes: self.number_of_bytes,
            key_spec: self.key_spec.clone(),
            dry_run: self.dry_run,
            ..Default::default()
        })
    }
}

/// Returns the parameters that all items share.
fn shared(request: &v1::BatchGenerateDataKeyRequest) -> Shared<'_> {
    Shared {
        names: &MemberNames::PLAIN,
        key_id: Some(&request.key_id),
        context: &request.encryption_context,
        algorithm: None,
    }
}
