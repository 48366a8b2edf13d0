//! The GenerateDataKeyPair operation.

use super::data_key::DataKeyTarget;
use super::data_key_pair::{data_key_pair, key_pair_spec};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::validation::{grant_tokens, new_encryption_context, reject_recipient};
use kms_service::{Call, Service};

/// Generates a data key pair and returns the private key both in plaintext and encrypted.
pub(crate) async fn generate_data_key_pair(
    service: &Service,
    call: &Call,
    request: v1::GenerateDataKeyPairRequest,
) -> Result<v1::GenerateDataKeyPairResponse, OperationError> {
    reject_recipient(request.recipient.as_ref())?;
    grant_tokens(&request.grant_tokens)?;
    let spec = key_pair_spec(&request.key_pair_spec)?;
    let context = new_encryption_context(request.encryption_context)?;
    let target = DataKeyTarget {
        key_id: &request.key_id,
        context: &context,
        dry_run: request.dry_run,
    };
    let (pair, encrypted) = data_key_pair(service, call, &target, spec).await?;
    Ok(v1::GenerateDataKeyPairResponse {
        private_key_ciphertext_blob: encrypted.ciphertext,
        private_key_plaintext: pair.private_key_der.expose().to_vec(),
        public_key: pair.public_key_der,
        key_id: encrypted.key_arn,
        key_pair_spec: spec.to_string(),
        ciphertext_for_recipient: None,
        key_material_id: encrypted.material_id,
    })
}
