//! The GenerateMac operation.

use super::message_authentication::MacRequest;
use kms_crypto::mac;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{grant_tokens, stop_if_dry_run};
use kms_service::{Call, Service};
use zeroize::Zeroizing;

/// Computes the HMAC of a message.
pub(crate) async fn generate_mac(
    service: &Service,
    call: &Call,
    request: v1::GenerateMacRequest,
) -> Result<v1::GenerateMacResponse, OperationError> {
    let message = Zeroizing::new(request.message);
    grant_tokens(&request.grant_tokens)?;
    let parsed = MacRequest::parse(&request.key_id, &message, &request.mac_algorithm)?;
    service
        .use_key(call, |authorizer| {
            let key = parsed.key(authorizer)?;
            let (_, material) = service.current_material(&key)?;
            stop_if_dry_run(request.dry_run)?;
            let response = v1::GenerateMacResponse {
                mac: mac::generate(&material, parsed.algorithm, parsed.message)?,
                mac_algorithm: parsed.algorithm.to_string(),
                key_id: key.arn().to_string(),
            };
            Ok((response, key.name()))
        })
        .await
}
