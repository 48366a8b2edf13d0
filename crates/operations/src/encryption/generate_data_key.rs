//! The GenerateDataKey operation.

use super::data_key::{DataKeyTarget, data_key, length};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{grant_tokens, new_encryption_context, reject_recipient};
use kms_service::{Call, Service};

/// Generates a data key and returns it both in plaintext and encrypted.
pub(crate) async fn generate_data_key(
    service: &Service,
    call: &Call,
    request: v1::GenerateDataKeyRequest,
) -> Result<v1::GenerateDataKeyResponse, OperationError> {
    reject_recipient(request.recipient.as_ref())?;
    grant_tokens(&request.grant_tokens)?;
    let context = new_encryption_context(request.encryption_context)?;
    let length = length(request.number_of_bytes, request.key_spec.as_deref())?;
    let target = DataKeyTarget {
        key_id: &request.key_id,
        context: &context,
        dry_run: request.dry_run,
    };
    let (data_key, encrypted) = data_key(service, call, &target, length).await?;
    Ok(v1::GenerateDataKeyResponse {
        ciphertext_blob: encrypted.ciphertext,
        plaintext: data_key.into_vec(),
        key_id: encrypted.key_arn,
        ciphertext_for_recipient: None,
        key_material_id: encrypted.material_id,
    })
}
