//! The DeriveSharedSecret operation.

use kms_crypto::key_agreement;
use kms_domain::limits::PUBLIC_KEY_BYTES_MAX;
use kms_domain::vocabulary::KeyAgreementAlgorithm;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{blob_within, grant_tokens, one_of, reject_recipient, stop_if_dry_run};
use kms_service::{Call, Service};

/// Performs ECDH with a KMS key and another party's public key. Returns the raw shared secret, from which
/// the caller must derive its keys.
pub(crate) async fn derive_shared_secret(
    service: &Service,
    call: &Call,
    request: v1::DeriveSharedSecretRequest,
) -> Result<v1::DeriveSharedSecretResponse, OperationError> {
    reject_recipient(request.recipient.as_ref())?;
    grant_tokens(&request.grant_tokens)?;
    blob_within("publicKey", &request.public_key, 1, PUBLIC_KEY_BYTES_MAX)?;
    let algorithm = one_of(
        "keyAgreementAlgorithm",
        &request.key_agreement_algorithm,
        KeyAgreementAlgorithm::ALL,
        KeyAgreementAlgorithm::as_str,
    )?;
    service
        .use_key(call, |authorizer| {
            let key = authorizer.usable_key(&request.key_id, algorithm)?;
            let (_, material) = service.current_material(&key)?;
            let secret = key_agreement::derive_shared_secret(&material, &request.public_key)?;
            stop_if_dry_run(request.dry_run)?;
            let response = v1::DeriveSharedSecretResponse {
                key_id: key.arn().to_string(),
                shared_secret: secret.expose().to_vec(),
                ciphertext_for_recipient: None,
                key_agreement_algorithm: algorithm.to_string(),
                key_origin: key.row().origin.to_string(),
            };
            Ok((response, key.name()))
        })
        .await
}
