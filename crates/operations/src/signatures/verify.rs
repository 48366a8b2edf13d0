//! The Verify operation.

use super::signing::SigningRequest;
use kms_crypto::signing;
use kms_domain::limits::SIGNATURE_BYTES_MAX;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{blob_within, grant_tokens, stop_if_dry_run};
use kms_service::{Call, Service};
use zeroize::Zeroizing;

/// Verifies a signature. As in AWS, an invalid signature gives an error, so `SignatureValid` is never
/// false.
pub(crate) async fn verify(
    service: &Service,
    call: &Call,
    request: v1::VerifyRequest,
) -> Result<v1::VerifyResponse, OperationError> {
    let message = Zeroizing::new(request.message);
    grant_tokens(&request.grant_tokens)?;
    blob_within("signature", &request.signature, 1, SIGNATURE_BYTES_MAX)?;
    let parsed = SigningRequest::parse(
        &request.key_id,
        &message,
        request.message_type.as_deref(),
        &request.signing_algorithm,
    )?;
    service
        .use_key(call, |authorizer| {
            let key = parsed.key(authorizer)?;
            let (_, material) = service.current_material(&key)?;
            signing::verify(
                &material,
                parsed.algorithm,
                parsed.message_type,
                parsed.message,
                &request.signature,
            )?;
            stop_if_dry_run(request.dry_run)?;
            let response = v1::VerifyResponse {
                key_id: key.arn().to_string(),
                signature_valid: true,
                signing_algorithm: parsed.algorithm.to_string(),
            };
            Ok((response, key.name()))
        })
        .await
}
