//! Encapsulate: a fresh shared secret, and its encapsulation under an ML-KEM key.

use super::encapsulation::EncapsulationRequest;
use crate::errors::OperationError;
use crate::service::validation::{grant_tokens, stop_if_dry_run};
use crate::service::{Call, Service};
use kms_crypto::encapsulation;
use kms_proto::kms::v1;

impl Service {
    /// Makes a shared secret that only the holder of the key can make again.
    pub async fn encapsulate(
        &self,
        call: &Call,
        request: v1::EncapsulateRequest,
    ) -> Result<v1::EncapsulateResponse, OperationError> {
        grant_tokens(&request.grant_tokens)?;
        let parsed = EncapsulationRequest::parse(&request.key_id, &request.encapsulation_algorithm)?;
        self.use_key(call, |authorizer| {
            let key = parsed.key(authorizer)?;
            let (_, material) = self.current_material(&key)?;
            stop_if_dry_run(request.dry_run)?;
            let encapsulated = encapsulation::encapsulate(&material)?;
            let response = v1::EncapsulateResponse {
                key_id: key.arn().to_string(),
                shared_secret: encapsulated.shared_secret.expose().to_vec(),
                shared_secret_ciphertext_blob: encapsulated.ciphertext,
                encapsulation_algorithm: parsed.algorithm.to_string(),
            };
            Ok((response, key.name()))
        })
        .await
    }
}
