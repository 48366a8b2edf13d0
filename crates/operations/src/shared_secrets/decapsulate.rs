//! The Decapsulate operation.

use super::encapsulation::EncapsulationRequest;
use kms_crypto::encapsulation;
use kms_domain::limits::CIPHERTEXT_BYTES_MAX;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{blob_within, grant_tokens, stop_if_dry_run};
use kms_service::{Call, Service};

/// Recovers the shared secret from an ML-KEM ciphertext. An altered ciphertext yields a different secret
/// rather than an error (implicit rejection, FIPS 203).
pub(crate) async fn decapsulate(
    service: &Service,
    call: &Call,
    request: v1::DecapsulateRequest,
) -> Result<v1::DecapsulateResponse, OperationError> {
    grant_tokens(&request.grant_tokens)?;
    let encapsulated = &request.shared_secret_ciphertext_blob;
    blob_within(
        "sharedSecretCiphertextBlob",
        encapsulated,
        1,
        CIPHERTEXT_BYTES_MAX,
    )?;
    let parsed = EncapsulationRequest::parse(&request.key_id, &request.encapsulation_algorithm)?;
    service
        .use_key(call, |authorizer| {
            let key = parsed.key(authorizer)?;
            let (_, material) = service.current_material(&key)?;
            let secret = encapsulation::decapsulate(&material, encapsulated)?;
            stop_if_dry_run(request.dry_run)?;
            let response = v1::DecapsulateResponse {
                key_id: key.arn().to_string(),
                shared_secret: secret.expose().to_vec(),
                encapsulation_algorithm: parsed.algorithm.to_string(),
            };
            Ok((response, key.name()))
        })
        .await
}
