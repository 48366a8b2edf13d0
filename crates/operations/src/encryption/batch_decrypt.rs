//! The BatchDecrypt operation.

use super::batch::{BatchRequest, Item, MemberNames, Pairs, Shared, Subject, Work, run_batch};
use super::cipher::{ciphertext_parameter, decryption_key};
use crate::Decoded;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::audit::AuditPayload;
use kms_service::authorization::Authorizer;
use kms_service::validation::{grant_tokens, reject_recipient};
use kms_service::{Call, Service};

/// Runs Decrypt for each item.
pub(crate) async fn batch_decrypt(
    service: &Service,
    call: Call,
    request: Result<Decoded<v1::BatchDecryptRequest>, OperationError>,
) -> Result<v1::BatchDecryptResponse, OperationError> {
    let batch = run_batch(service, "BatchDecrypt", call, request).await?;
    let results = batch.items.into_iter().map(|item| v1::BatchDecryptResult {
        plaintext: item.plaintext,
        key_id: item.source_key_arn,
        error_code: item.error_code,
        error_message: item.error_message,
    });
    Ok(v1::BatchDecryptResponse {
        results: results.collect(),
    })
}

impl BatchRequest for v1::BatchDecryptRequest {
    fn take_items(&mut self) -> Vec<Item> {
        let items = std::mem::take(&mut self.items).into_iter();
        items
            .map(|item| Item::from_ciphertext(item.ciphertext_blob, item.encryption_context, Pairs::new()))
            .collect()
    }

    fn source(&self) -> Option<Shared<'_>> {
        Some(shared(self))
    }

    fn check_shared(&self) -> Result<(), KmsError> {
        reject_recipient(self.recipient.as_ref())?;
        grant_tokens(&self.grant_tokens)?;
        shared(self).check_key_id()
    }

    fn check_data(&self, ciphertext: &[u8]) -> Result<(), KmsError> {
        ciphertext_parameter(Some(ciphertext)).map(drop)
    }

    fn check_subject(&self, subject: &Subject) -> Result<(), KmsError> {
        shared(self).for_decrypting(subject).map(drop)
    }

    fn decide(
        &self,
        service: &Service,
        authorizer: &Authorizer<'_>,
        subject: &Subject,
        ciphertext: &[u8],
    ) -> Result<Work, OperationError> {
        let parameters = shared(self).for_decrypting(subject)?;
        let key = decryption_key(service, authorizer, &parameters.input(ciphertext))?;
        Ok(Work::Decrypt(key, self.dry_run))
    }

    fn single_request(&self, subject: &Subject) -> Box<dyn AuditPayload + Send + Sync> {
        Box::new(v1::DecryptRequest {
            key_id: self.key_id.clone(),
            encryption_context: shared(self).context_of(&subject.source_context),
            encryption_algorithm: self.encryption_algorithm.clone(),
            dry_run: self.dry_run,
            ..Default::default()
        })
    }
}

/// Returns the parameters that all items share.
fn shared(request: &v1::BatchDecryptRequest) -> Shared<'_> {
    Shared {
        names: &MemberNames::PLAIN,
        key_id: request.key_id.as_deref(),
        context: &request.encryption_context,
        algorithm: request.encryption_algorithm.as_deref(),
    }
}
