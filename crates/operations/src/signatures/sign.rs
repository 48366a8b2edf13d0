//! The Sign operation.

use super::signing::SigningRequest;
use kms_crypto::{KeyMaterial, SecretBytes, signing};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{grant_tokens, stop_if_dry_run};
use kms_service::{Call, Service};
use std::sync::Arc;

/// Signs a message, a digest or an ML-DSA message representative (external mu).
pub(crate) async fn sign(
    service: &Service,
    call: &Call,
    request: v1::SignRequest,
) -> Result<v1::SignResponse, OperationError> {
    let message = Arc::new(SecretBytes::from_vec(request.message));
    grant_tokens(&request.grant_tokens)?;
    let parsed = SigningRequest::parse(
        &request.key_id,
        message.expose(),
        request.message_type.as_deref(),
        &request.signing_algorithm,
    )?;

    let signed = service.read_then_run(
        call,
        |authorizer| {
            let key = parsed.key(authorizer)?;
            let (_, material) = service.current_material(&key)?;
            stop_if_dry_run(request.dry_run)?;
            Ok((key.name(), key.arn().clone(), material))
        },
        |(key, arn, material)| {
            let algorithm = parsed.algorithm;
            let message_type = parsed.message_type;
            let message = Arc::clone(&message);
            let keyring = Arc::clone(&service.keyring);
            let sign = move |material: &KeyMaterial| {
                keyring
                    .with_rng(|rng| signing::sign(material, algorithm, message_type, message.expose(), rng))
            };
            async move {
                let signature = service.private_operation(call, &material, sign).await??;
                Ok((key, arn, signature))
            }
        },
    );
    let (key, arn, signature) = signed.await?;

    service.record_key_use(call, key);
    Ok(v1::SignResponse {
        key_id: arn.to_text(),
        signature,
        signing_algorithm: parsed.algorithm.to_string(),
    })
}
