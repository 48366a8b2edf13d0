//! The VerifyMac operation.

use super::message_authentication::MacRequest;
use kms_crypto::mac;
use kms_domain::limits::SIGNATURE_BYTES_MAX;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{blob_within, grant_tokens, stop_if_dry_run};
use kms_service::{Call, Service};
use zeroize::Zeroizing;

/// Verifies an HMAC. As in AWS, an invalid MAC gives an error, so `MacValid` is never false.
pub(crate) async fn verify_mac(
    service: &Service,
    call: &Call,
    request: v1::VerifyMacRequest,
) -> Result<v1::VerifyMacResponse, OperationError> {
    let message = Zeroizing::new(request.message);
    grant_tokens(&request.grant_tokens)?;
    blob_within("mac", &request.mac, 1, SIGNATURE_BYTES_MAX)?;
    let parsed = MacRequest::parse(&request.key_id, &message, &request.mac_algorithm)?;
    service
        .use_key(call, |authorizer| {
            let key = parsed.key(authorizer)?;
            let (_, material) = service.current_material(&key)?;
            mac::verify(&material, parsed.algorithm, parsed.message, &request.mac)?;
            stop_if_dry_run(request.dry_run)?;
            let response = v1::VerifyMacResponse {
                key_id: key.arn().to_string(),
                mac_valid: true,
                mac_algorithm: parsed.algorithm.to_string(),
            };
            Ok((response, key.name()))
        })
        .await
}
