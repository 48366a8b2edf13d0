//! Code shared by both GenerateDataKeyPair operations. The private key is encrypted under a KMS key and is
//! never stored.

use super::data_key::{DataKeyTarget, Encrypted, data_key_encryption_key};
use super::loaded_key::encrypt_bytes;
use kms_crypto::data_key_pair::{
    DataKeyPair, {self},
};
use kms_domain::KmsError;
use kms_domain::vocabulary::DataKeyPairSpec;
use kms_platform::errors::OperationError;
use kms_service::Service;
use kms_service::call::Call;
use kms_service::validation::one_of;
use std::sync::Arc;

/// Parses a `KeyPairSpec` parameter.
pub(super) fn key_pair_spec(text: &str) -> Result<DataKeyPairSpec, KmsError> {
    if text == "SM2" {
        return Err(KmsError::UnsupportedOperation(
            "KeyPairSpec SM2 is not supported in this region.".into(),
        ));
    }
    one_of("keyPairSpec", text, DataKeyPairSpec::ALL, DataKeyPairSpec::as_str)
}

/// Generates a key pair and encrypts its private key. Generation can be slow, so the caller is authorized
/// both before and after it.
pub(super) async fn data_key_pair(
    service: &Service,
    call: &Call,
    target: &DataKeyTarget<'_>,
    spec: DataKeyPairSpec,
) -> Result<(DataKeyPair, Encrypted), OperationError> {
    service
        .read(call, |authorizer| {
            data_key_encryption_key(service, authorizer, target)
        })
        .await?;
    let pair = generate_pair(service, call, spec).await?;
    let private_key = pair.private_key_der.expose();
    let encrypted = service.read_then_run(
        call,
        |authorizer| data_key_encryption_key(service, authorizer, target),
        |key| async move { Ok((encrypt_bytes(service, call, &key, private_key, None).await?, key)) },
    );
    let (ciphertext, key) = encrypted.await?;
    service.record_key_use(call, key.key);
    Ok((pair, Encrypted::new(ciphertext, key)))
}

async fn generate_pair(
    service: &Service,
    call: &Call,
    spec: DataKeyPairSpec,
) -> Result<DataKeyPair, OperationError> {
    let keyring = Arc::clone(&service.keyring);
    let generate = move || keyring.with_rng(|rng| data_key_pair::generate(spec, rng));
    if !spec.is_rsa() {
        return Ok(generate()?);
    }

    let pool = service.generation.select(spec == DataKeyPairSpec::Rsa2048);
    service
        .late_pairs
        .take_or_generate(call, pool, spec, generate)
        .await
}
