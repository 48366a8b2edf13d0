//! The ReEncrypt operation.

use super::cipher::{
    DecryptionInput, EncryptionTarget, algorithm, ciphertext_parameter, decryption_key, ignores_ciphertext,
    key_of_ciphertext, named_key,
};
use super::loaded_key::{
    DecryptionKeyLookup, EncryptionKey, decrypt_bytes, encrypt_bytes, encryption_key, require_material,
};
use super::read_through::{identified_key, identify_single_key};
use kms_authz::{Action, Parameter, Parameters};
use kms_domain::KmsError;
use kms_domain::vocabulary::{EncryptionAlgorithm, KeyReference};
use kms_platform::errors::OperationError;
use kms_proto::kms::v1;
use kms_service::authorization::Authorizer;
use kms_service::validation::{KeyForms, encryption_context, grant_tokens, new_encryption_context};
use kms_service::{Call, Service};

/// Decrypts under the source key and encrypts under the destination key, without returning the plaintext.
/// Both keys are authorized before anything is decrypted.
pub(crate) async fn re_encrypt(
    service: &Service,
    call: &Call,
    request: v1::ReEncryptRequest,
) -> Result<v1::ReEncryptResponse, OperationError> {
    grant_tokens(&request.grant_tokens)?;
    let source_context = encryption_context(request.source_encryption_context)?;
    let destination_context = new_encryption_context(request.destination_encryption_context)?;
    let from = algorithm(
        "sourceEncryptionAlgorithm",
        request.source_encryption_algorithm.as_deref(),
        &source_context,
    )?;
    let to = algorithm(
        "destinationEncryptionAlgorithm",
        request.destination_encryption_algorithm.as_deref(),
        &destination_context,
    )?;
    let target = EncryptionTarget {
        key_id: &request.destination_key_id,
        algorithm: to,
        context: &destination_context,
    };

    if ignores_ciphertext(&request.dry_run_modifiers, request.dry_run)? {
        let source = EncryptionTarget {
            key_id: named_key("SourceKeyId", request.source_key_id.as_deref())?,
            algorithm: from,
            context: &source_context,
        };
        service
            .read(call, |authorizer| check_named_keys(authorizer, &source, &target))
            .await?;
        return Err(KmsError::DryRun.into());
    }

    let ciphertext = ciphertext_parameter(request.ciphertext_blob.as_deref())?;
    let input = DecryptionInput {
        ciphertext,
        foreign: service.may_be_foreign(call, ciphertext).then_some(0),
        algorithm: from,
        context: &source_context,
        key_member: "sourceKeyId",
        key_id: request.source_key_id.as_deref(),
    };

    let dry_run = request.dry_run;
    identify_single_key(service, call, &input).await?;
    let re_encrypted = service.read_then_run(
        call,
        |authorizer| re_encryption_keys(service, authorizer, &input, &target),
        |(source, destination)| async move {
            let source = require_material(service, call, source).await?;
            let plaintext = decrypt_bytes(service, call, &source, ciphertext).await?;
            let encrypted = encrypt_bytes(service, call, &destination, plaintext.expose(), dry_run);
            let encrypted = encrypted.await?;
            Ok((encrypted, source, destination))
        },
    );
    let (ciphertext_blob, source, destination) = re_encrypted.await?;

    for key in [source.key, destination.key] {
        service.record_key_use(call, key);
    }
    Ok(v1::ReEncryptResponse {
        ciphertext_blob,
        source_key_material_id: source.material_id(),
        destination_key_material_id: destination.material_id(),
        source_key_id: source.key_arn,
        key_id: destination.key_arn,
        source_encryption_algorithm: from.to_string(),
        destination_encryption_algorithm: to.to_string(),
    })
}

/// Checks that the caller could use both keys, for a dry run that ignores the ciphertext.
fn check_named_keys(
    authorizer: &Authorizer<'_>,
    source: &EncryptionTarget<'_>,
    destination: &EncryptionTarget<'_>,
) -> Result<(), OperationError> {
    let is_same = names_same_key(authorizer, source.key_id, destination.key_id);

    for (action, member, named) in [
        (Action::ReEncryptFrom, "sourceKeyId", source),
        (Action::ReEncryptTo, "destinationKeyId", destination),
    ] {
        let key = authorizer
            .for_action(action)
            .with_parameters(&parameters(named.algorithm, is_same))
            .with_encryption_context(named.context)
            .key(member, named.key_id, KeyForms::Any)?;
        key.into_usable_with(named.algorithm)?;
    }
    Ok(())
}

/// Authorizes and loads the source key and the destination key.
pub(super) fn re_encryption_keys(
    service: &Service,
    authorizer: &Authorizer<'_>,
    input: &DecryptionInput<'_>,
    target: &EncryptionTarget<'_>,
) -> Result<(DecryptionKeyLookup, EncryptionKey), OperationError> {
    let source = match input.key_id {
        Some(named) => named.parse().ok(),
        None => identified_key(service, authorizer, input)?
            .map(KeyReference::KeyArn)
            .or_else(|| key_of_ciphertext(authorizer, input.ciphertext)),
    };
    let is_same = source
        .zip(target.key_id.parse().ok())
        .is_some_and(|(from, to)| authorizer.is_same_key(&from, &to));
    let of_source = parameters(input.algorithm, is_same);
    let of_destination = parameters(target.algorithm, is_same);
    let destination = authorizer
        .for_action(Action::ReEncryptTo)
        .with_parameters(&of_destination)
        .with_encryption_context(target.context)
        .key("destinationKeyId", target.key_id, KeyForms::Any)?;
    let source_authorizer = authorizer
        .for_action(Action::ReEncryptFrom)
        .with_parameters(&of_source);
    let source = decryption_key(service, &source_authorizer, input)?;
    let destination = destination.into_usable_with(target.algorithm)?;
    let destination = encryption_key(service, destination, target.algorithm, target.context)?;
    Ok((source, destination))
}

/// The condition key values for the source or the destination half of the operation.
fn parameters(algorithm: EncryptionAlgorithm, is_same_key: bool) -> Parameters {
    let mut parameters = Parameters::default();
    parameters.add(
        "kms:encryptionalgorithm",
        Parameter::One(algorithm.as_str().into()),
    );
    parameters.add("kms:reencryptonsamekey", Parameter::flag(is_same_key));
    parameters
}

fn names_same_key(authorizer: &Authorizer<'_>, one: &str, other: &str) -> bool {
    let parsed = one.parse().ok().zip(other.parse().ok());
    parsed.is_some_and(|(one, other): (KeyReference, KeyReference)| authorizer.is_same_key(&one, &other))
}
