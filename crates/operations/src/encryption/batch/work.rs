//! The cryptography of one item, with the keys that its group's decision has loaded.

use super::super::loaded_key::{DecryptionKeyLookup, EncryptionKey};
use crate::encryption::loaded_key::{
    decrypt_bytes, encrypt_bytes, encrypt_new_data_key, missing_material, prepare_for_many,
};
use kms_crypto::data_key::NumberOfBytes;
use kms_crypto::{MaterialName, SecretBytes};
use kms_platform::errors::OperationError;
use kms_service::validation::stop_if_dry_run;
use kms_service::{Call, Service};

/// The operation and the keys for the items of an authorized group. `Option<bool>` is the request's `DryRun`.
pub(in super::super) enum Work {
    Encrypt(EncryptionKey, Option<bool>),
    Decrypt(DecryptionKeyLookup, Option<bool>),
    ReEncrypt(DecryptionKeyLookup, EncryptionKey, Option<bool>),
    GenerateDataKey(EncryptionKey, NumberOfBytes),
}

/// The output of a successful item.
#[derive(Default)]
pub(super) struct Output {
    pub(super) ciphertext: Option<Vec<u8>>,
    pub(super) plaintext: Option<SecretBytes>,
    pub(super) source_key_arn: Option<String>,
}

impl Work {
    /// The key that decrypts.
    pub(super) fn source(&self) -> Option<&EncryptionKey> {
        match self {
            Self::Decrypt(source, _) | Self::ReEncrypt(source, ..) => source.as_ref().ok(),
            Self::Encrypt(..) | Self::GenerateDataKey(..) => None,
        }
    }

    /// The key that encrypts.
    pub(super) fn destination(&self) -> Option<&EncryptionKey> {
        match self {
            Self::Encrypt(key, _) | Self::ReEncrypt(_, key, _) | Self::GenerateDataKey(key, _) => Some(key),
            Self::Decrypt(..) => None,
        }
    }

    /// The materials that decrypt and encrypt.
    pub(super) fn materials(&self) -> [Option<MaterialName>; 2] {
        [self.source(), self.destination()].map(|key| key.map(|key| key.name))
    }

    /// Whether the items finish without waiting for a key store, the RSA threads or another region.
    pub(super) fn is_inline(&self) -> bool {
        let lacks_material = matches!(self, Self::Decrypt(Err(_), _) | Self::ReEncrypt(Err(_), ..));
        let mut keys = self.source().into_iter().chain(self.destination());
        !lacks_material && keys.all(EncryptionKey::is_local_symmetric)
    }

    /// Prepares for running `count` items.
    pub(super) fn prepare(&mut self, service: &Service, count: usize) {
        match self {
            Self::Encrypt(key, _) => prepare_for_many(service, key, count, 0),
            Self::GenerateDataKey(key, length) => prepare_for_many(service, key, count, length.get()),
            // With any other source key, the decryptions finish in no fixed order.
            Self::ReEncrypt(Ok(source), key, _) if source.is_local_symmetric() => {
                prepare_for_many(service, key, count, 0);
            }
            Self::ReEncrypt(..) | Self::Decrypt(..) => {}
        }
    }

    /// Runs one item, whose plaintext or ciphertext is `data`.
    pub(super) async fn run(
        &self,
        service: &Service,
        call: &Call,
        data: &[u8],
    ) -> Result<Output, OperationError> {
        let mut output = Output::default();
        match self {
            Self::Encrypt(key, dry_run) => {
                output.ciphertext = Some(encrypt_bytes(service, call, key, data, *dry_run).await?);
            }
            Self::Decrypt(Err(unknown), _) | Self::ReEncrypt(Err(unknown), ..) => {
                return Err(missing_material(service, call, unknown).await);
            }
            Self::Decrypt(Ok(source), dry_run) => {
                output.plaintext = Some(decrypt_bytes(service, call, source, data).await?);
                stop_if_dry_run(*dry_run)?;
            }
            Self::ReEncrypt(Ok(source), destination, dry_run) => {
                let plaintext = decrypt_bytes(service, call, source, data).await?;
                let encrypted = encrypt_bytes(service, call, destination, plaintext.expose(), *dry_run);
                output.ciphertext = Some(encrypted.await?);
            }
            Self::GenerateDataKey(key, length) => {
                let (data_key, ciphertext) = encrypt_new_data_key(service, call, key, *length).await?;
                output.plaintext = Some(data_key);
                output.ciphertext = Some(ciphertext);
            }
        }

        output.source_key_arn = self.source().map(|key| key.key_arn.clone());
        Ok(output)
    }
}
