//! The Decrypt operation.

use super::cipher::{
    DecryptionInput, algorithm, ciphertext_parameter, decryption_key, ignores_ciphertext, named_key,
};
use super::loaded_key::{decrypt_bytes, require_material};
use super::read_through::identify_single_key;
use kms_domain::KmsError;
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::Authorizer;
use kms_service::validation::{encryption_context, grant_tokens, reject_recipient, stop_if_dry_run};
use kms_service::{Call, Service};

/// Decrypts a ciphertext. `KeyId` is optional for symmetric keys, because the ciphertext identifies its
/// key.
pub(crate) async fn decrypt(
    service: &Service,
    call: &Call,
    request: v1::DecryptRequest,
) -> Result<v1::DecryptResponse, OperationError> {
    reject_recipient(request.recipient.as_ref())?;
    grant_tokens(&request.grant_tokens)?;
    let context = encryption_context(request.encryption_context)?;
    let algorithm = algorithm(
        "encryptionAlgorithm",
        request.encryption_algorithm.as_deref(),
        &context,
    )?;

    if ignores_ciphertext(&request.dry_run_modifiers, request.dry_run)? {
        let key_id = named_key("KeyId", request.key_id.as_deref())?;
        let authorize = |authorizer: &Authorizer<'_>| {
            authorizer
                .with_encryption_context(&context)
                .usable_key(key_id, algorithm)
        };
        service
            .read(call, |authorizer| authorize(authorizer).map(drop))
            .await?;
        return Err(KmsError::DryRun.into());
    }

    let ciphertext = ciphertext_parameter(request.ciphertext_blob.as_deref())?;
    let input = DecryptionInput {
        ciphertext,
        foreign: service.may_be_foreign(call, ciphertext).then_some(0),
        algorithm,
        context: &context,
        key_member: "keyId",
        key_id: request.key_id.as_deref(),
    };
    identify_single_key(service, call, &input).await?;

    let decrypted = service.read_then_run(
        call,
        |authorizer| decryption_key(service, authorizer, &input),
        |lookup| {
            let input = &input;
            async move {
                let key = require_material(service, call, lookup).await?;
                let plaintext = decrypt_bytes(service, call, &key, input.ciphertext).await?;
                stop_if_dry_run(request.dry_run)?;
                Ok((key, plaintext))
            }
        },
    );
    let (key, plaintext) = decrypted.await?;

    service.record_key_use(call, key.key);
    Ok(v1::DecryptResponse {
        key_material_id: key.material_id(),
        key_id: key.key_arn,
        plaintext: plaintext.into_vec(),
        encryption_algorithm: algorithm.as_str().to_owned(),
        ciphertext_for_recipient: None,
    })
}
