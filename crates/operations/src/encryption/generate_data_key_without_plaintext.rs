//! The GenerateDataKeyWithoutPlaintext operation.

use super::data_key::{DataKeyTarget, data_key, length};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{grant_tokens, new_encryption_context};
use kms_service::{Call, Service};

/// Generates a data key and returns it only in encrypted form.
pub(crate) async fn generate_data_key_without_plaintext(
    service: &Service,
    call: &Call,
    request: v1::GenerateDataKeyWithoutPlaintextRequest,
) -> Result<v1::GenerateDataKeyWithoutPlaintextResponse, OperationError> {
    grant_tokens(&request.grant_tokens)?;
    let context = new_encryption_context(request.encryption_context)?;
    let length = length(request.number_of_bytes, request.key_spec.as_deref())?;
    let target = DataKeyTarget {
        key_id: &request.key_id,
        context: &context,
        dry_run: request.dry_run,
    };
    let (_, encrypted) = data_key(service, call, &target, length).await?;
    Ok(v1::GenerateDataKeyWithoutPlaintextResponse {
        ciphertext_blob: encrypted.ciphertext,
        key_id: encrypted.key_arn,
        key_material_id: encrypted.material_id,
    })
}
