//! The GetPublicKey operation.

use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::metadata::{legacy_spec_name, names};
use kms_service::validation::{KeyForms, grant_tokens};
use kms_service::{Call, Service};

/// Returns the public key of an asymmetric key, with its usage and supported algorithms.
pub(crate) async fn get_public_key(
    service: &Service,
    call: &Call,
    request: v1::GetPublicKeyRequest,
) -> Result<v1::GetPublicKeyResponse, OperationError> {
    grant_tokens(&request.grant_tokens)?;
    service
        .read(call, |authorizer| {
            let key = authorizer.key("keyId", &request.key_id, KeyForms::Any)?;
            let key = key.into_usable()?;
            let spec = key.row().spec;
            let usage = key.row().usage;
            if !spec.is_asymmetric() {
                return Err(KmsError::UnsupportedOperation(format!(
                    "{} key spec is {spec} which is not valid for GetPublicKey.",
                    key.arn()
                ))
                .into());
            }
            let (_, material) = service.current_material(&key)?;
            let public_key = material.public_key_der().unwrap_or_default().to_vec();
            Ok(v1::GetPublicKeyResponse {
                key_id: key.arn().to_string(),
                public_key,
                customer_master_key_spec: legacy_spec_name(spec),
                key_spec: spec.to_string(),
                key_usage: usage.to_string(),
                encryption_algorithms: names(spec.encryption_algorithms(usage)),
                signing_algorithms: names(spec.signing_algorithms(usage)),
                key_agreement_algorithms: names(spec.key_agreement_algorithms(usage)),
                encapsulation_algorithms: names(spec.encapsulation_algorithms(usage)),
            })
        })
        .await
}
