//! The Encapsulate operation.

use super::encapsulation::EncapsulationRequest;
use kms_crypto::encapsulation;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{grant_tokens, stop_if_dry_run};
use kms_service::{Call, Service};

/// Generates a shared secret and its ML-KEM ciphertext, which only the private key can decapsulate.
pub(crate) async fn encapsulate(
    service: &Service,
    call: &Call,
    request: v1::EncapsulateRequest,
) -> Result<v1::EncapsulateResponse, OperationError> {
    grant_tokens(&request.grant_tokens)?;
    let parsed = EncapsulationRequest::parse(&request.key_id, &request.encapsulation_algorithm)?;
    service
        .use_key(call, |authorizer| {
            let key = parsed.key(authorizer)?;
            let (_, material) = service.current_material(&key)?;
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
