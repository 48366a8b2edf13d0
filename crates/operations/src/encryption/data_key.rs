//! Code shared by the GenerateDataKey and GenerateDataKeyPair operations. A data key is encrypted under a KMS
//! key and returned to the caller. It is never stored.

use super::cipher::{EncryptionTarget, target_key};
use super::loaded_key::{EncryptionKey, encrypt_new_data_key, prepare_for_many};
use kms_crypto::SecretBytes;
use kms_crypto::data_key::NumberOfBytes;
use kms_domain::KmsError;
use kms_domain::limits::RANDOM_BYTES_MAX;
use kms_domain::vocabulary::{EncryptionAlgorithm, EncryptionContext};
use kms_platform::errors::OperationError;
use kms_service::Service;
use kms_service::authorization::Authorizer;
use kms_service::call::Call;
use kms_service::validation::{constraint, number_within, stop_if_dry_run};

/// The KMS key and encryption context under which a data key or key pair is encrypted.
pub(super) struct DataKeyTarget<'a> {
    pub(super) key_id: &'a str,
    pub(super) context: &'a EncryptionContext,
    pub(super) dry_run: Option<bool>,
}

/// An encrypted data key or private key, and the KMS key that encrypted it.
pub(super) struct Encrypted {
    pub(super) ciphertext: Vec<u8>,
    pub(super) key_arn: String,
    pub(super) material_id: String,
}

impl Encrypted {
    pub(super) fn new(ciphertext: Vec<u8>, key: EncryptionKey) -> Self {
        Self {
            ciphertext,
            material_id: key.material_id().unwrap_or_default(),
            key_arn: key.key_arn,
        }
    }
}

/// Determines the data key length from `NumberOfBytes` or `KeySpec`. Exactly one must be given.
pub(super) fn length(
    number_of_bytes: Option<i32>,
    key_spec: Option<&str>,
) -> Result<NumberOfBytes, KmsError> {
    match (number_of_bytes, key_spec) {
        (Some(number), None) => number_of_random_bytes(number),
        (None, Some("AES_256")) => Ok(NumberOfBytes::AES_256),
        (None, Some("AES_128")) => Ok(NumberOfBytes::AES_128),
        (None, Some(other)) => Err(constraint(
            "keySpec",
            other,
            "Member must satisfy enum value set: [AES_256, AES_128]",
        )),
        (Some(_), Some(_)) | (None, None) => Err(KmsError::Validation(
            "Please specify either number of bytes or key spec.".into(),
        )),
    }
}

/// Validates a `NumberOfBytes` parameter.
pub(super) fn number_of_random_bytes(number: i32) -> Result<NumberOfBytes, KmsError> {
    let number = number_within("numberOfBytes", number, 1, RANDOM_BYTES_MAX)?;
    NumberOfBytes::new(number).map_err(|e| KmsError::Internal(e.to_string()))
}

/// Generates a data key and returns it with its ciphertext.
pub(super) async fn data_key(
    service: &Service,
    call: &Call,
    target: &DataKeyTarget<'_>,
    length: NumberOfBytes,
) -> Result<(SecretBytes, Encrypted), OperationError> {
    let generated = service.read_then_run(
        call,
        |authorizer| data_key_encryption_key(service, authorizer, target),
        |mut key| async move {
            // One system call then supplies both the data key and the salt.
            prepare_for_many(service, &mut key, 1, length.get());
            Ok((encrypt_new_data_key(service, call, &key, length).await?, key))
        },
    );
    let ((data_key, ciphertext), key) = generated.await?;
    service.record_key_use(call, key.key);
    Ok((data_key, Encrypted::new(ciphertext, key)))
}

/// Authorizes and loads the KMS key that encrypts a data key. A dry run stops here.
pub(super) fn data_key_encryption_key(
    service: &Service,
    authorizer: &Authorizer<'_>,
    target: &DataKeyTarget<'_>,
) -> Result<EncryptionKey, OperationError> {
    let symmetric = EncryptionTarget {
        key_id: target.key_id,
        algorithm: EncryptionAlgorithm::SymmetricDefault,
        context: target.context,
    };
    let key = target_key(service, authorizer, &symmetric)?;
    stop_if_dry_run(target.dry_run)?;
    Ok(key)
}
