//! The BatchGenerateDataKey operation.

use super::batch::{BatchRequest, Item, Subject, Work, check_key_id, only_context, own_or_shared};
use super::data_key::{DataKeyTarget, length};
use crate::audit::AuditPayload;
use crate::errors::OperationError;
use crate::service::authorization::Authorizer;
use crate::service::batch::Decoded;
use crate::service::validation::{grant_tokens, new_encryption_context, reject_recipient};
use crate::service::{Call, Service};
use kms_crypto::data_key::NumberOfBytes;
use kms_domain::vocabulary::EncryptionContext;
use kms_domain::{KmsError, Operation};
use kms_proto::kms::v1;

impl Service {
    /// Runs GenerateDataKey for each item.
    pub(crate) async fn batch_generate_data_key(
        &self,
        call: Result<Call, OperationError>,
        request: Result<Decoded<v1::BatchGenerateDataKeyRequest>, OperationError>,
    ) -> Result<v1::BatchGenerateDataKeyResponse, OperationError> {
        let batch = self
            .run_batch(
                ("BatchGenerateDataKey", Operation::GenerateDataKey),
                call,
                request,
            )
            .await?;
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
        check_key_id("keyId", Some(&self.key_id))
    }

    fn check_data(&self, _: &[u8]) -> Result<(), KmsError> {
        Ok(())
    }

    fn check_subject(&self, subject: &Subject) -> Result<(), KmsError> {
        parameters(self, subject).map(drop)
    }

    fn decide(
        &self,
        service: &Service,
        authorizer: &Authorizer<'_>,
        subject: &Subject,
        _: &[u8],
    ) -> Result<Work, OperationError> {
        let (context, length) = parameters(self, subject)?;
        let target = DataKeyTarget {
            key_id: &self.key_id,
            context: &context,
            dry_run: self.dry_run,
        };
        Ok(Work::GenerateDataKey(
            service.data_key_encryption_key(authorizer, &target)?,
            length,
        ))
    }

    fn single_request(&self, subject: &Subject) -> Box<dyn AuditPayload + Send + Sync> {
        Box::new(v1::GenerateDataKeyRequest {
            key_id: self.key_id.clone(),
            encryption_context: own_or_shared(&subject.destination_context, &self.encryption_context),
            number_of_bytes: self.number_of_bytes,
            key_spec: self.key_spec.clone(),
            dry_run: self.dry_run,
            ..Default::default()
        })
    }
}

/// Validates a group's encryption context and the length of its data keys.
fn parameters(
    request: &v1::BatchGenerateDataKeyRequest,
    subject: &Subject,
) -> Result<(EncryptionContext, NumberOfBytes), KmsError> {
    let pairs = only_context(
        "EncryptionContext",
        &subject.destination_context,
        &request.encryption_context,
    )?;
    let context = new_encryption_context(pairs)?;
    Ok((
        context,
        length(request.number_of_bytes, request.key_spec.as_deref())?,
    ))
}
