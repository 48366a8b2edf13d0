//! The GenerateRandom operation.

use super::data_key::number_of_random_bytes;
use crate::errors::OperationError;
use crate::service::validation::reject_recipient;
use crate::service::{Call, Service};
use kms_crypto::data_key::generate_random;
use kms_domain::KmsError;
use kms_proto::kms::v1;

impl Service {
    /// Returns 1 to 1,024 random bytes. No KMS key is involved.
    pub async fn generate_random(
        &self,
        call: &Call,
        request: v1::GenerateRandomRequest,
    ) -> Result<v1::GenerateRandomResponse, OperationError> {
        reject_recipient(request.recipient.as_ref())?;
        if request.custom_key_store_id.is_some() {
            return Err(
                KmsError::UnsupportedOperation("Custom key stores are not supported yet.".into()).into(),
            );
        }
        let number = request
            .number_of_bytes
            .ok_or_else(|| KmsError::Validation("NumberOfBytes is required.".into()))?;
        let length = number_of_random_bytes(number)?;
        self.read(call, |authorizer| {
            authorizer.account()?.state().check_fence()?;
            let random = self.keyring.with_rng(|rng| generate_random(length, rng));
            Ok(v1::GenerateRandomResponse {
                plaintext: random.expose().to_vec(),
                ciphertext_for_recipient: None,
            })
        })
        .await
    }
}
