//! Combines the parameters of a batch with the encryption contexts of a group, and validates them.

use super::super::cipher::{DecryptionInput, EncryptionTarget, algorithm};
use super::items::{Pairs, Subject};
use kms_domain::KmsError;
use kms_domain::vocabulary::{EncryptionAlgorithm, EncryptionContext};
use kms_service::validation::{encryption_context, new_encryption_context, text_within};

/// The longest `KeyId`, as in the AWS service model.
const KEY_ID_CHARS_MAX: usize = 2_048;

/// The names of a request's members in error messages.
pub(in super::super) struct MemberNames {
    key_id: &'static str,
    context: &'static str,
    algorithm: &'static str,
}

impl MemberNames {
    /// The names in every operation but BatchReEncrypt.
    pub(in super::super) const PLAIN: Self = Self {
        key_id: "keyId",
        context: "EncryptionContext",
        algorithm: "encryptionAlgorithm",
    };
    pub(in super::super) const SOURCE: Self = Self {
        key_id: "sourceKeyId",
        context: "SourceEncryptionContext",
        algorithm: "sourceEncryptionAlgorithm",
    };
    pub(in super::super) const DESTINATION: Self = Self {
        key_id: "destinationKeyId",
        context: "DestinationEncryptionContext",
        algorithm: "destinationEncryptionAlgorithm",
    };
}

/// The parameters that all items of a batch share, either for decrypting or for encrypting.
pub(in super::super) struct Shared<'a> {
    pub(in super::super) names: &'static MemberNames,
    pub(in super::super) key_id: Option<&'a str>,
    pub(in super::super) context: &'a Pairs,
    pub(in super::super) algorithm: Option<&'a str>,
}

/// The validated parameters of one group.
pub(in super::super) struct Parameters<'a> {
    key_member: &'static str,
    key_id: Option<&'a str>,
    pub(in super::super) context: EncryptionContext,
    algorithm: EncryptionAlgorithm,
    foreign: Option<usize>,
}

impl<'a> Shared<'a> {
    /// Checks the length of the key identifier before it is copied into the audit record of every group.
    pub(in super::super) fn check_key_id(&self) -> Result<(), KmsError> {
        let check = |key_id| text_within(self.names.key_id, key_id, 1, KEY_ID_CHARS_MAX);
        self.key_id.map_or(Ok(()), check)
    }

    /// Validates the parameters with which a group is decrypted.
    pub(in super::super) fn for_decrypting(&self, subject: &Subject) -> Result<Parameters<'a>, KmsError> {
        let parameters =
            self.with_context(encryption_context(self.only_context(&subject.source_context)?)?)?;
        Ok(Parameters {
            foreign: subject.foreign,
            ..parameters
        })
    }

    /// Validates the parameters with which a group is encrypted.
    pub(in super::super) fn for_encrypting(&self, subject: &Subject) -> Result<Parameters<'a>, KmsError> {
        let pairs = self.only_context(&subject.destination_context)?;
        self.with_context(new_encryption_context(pairs)?)
    }

    /// Returns an item's encryption context: its own, or else that of the batch.
    pub(in super::super) fn context_of(&self, own: &Pairs) -> Pairs {
        if own.is_empty() { self.context } else { own }.clone()
    }

    /// Like [`Self::context_of`], but rejects an item that has both. Merging them and replacing one are both
    /// plausible, and a caller that assumed the other would bind its data to the wrong context.
    fn only_context(&self, own: &Pairs) -> Result<Pairs, KmsError> {
        if own.is_empty() || self.context.is_empty() {
            Ok(self.context_of(own))
        } else {
            Err(KmsError::Validation(format!(
                "{} is set both for the batch and for this item. Set it in only one place.",
                self.names.context
            )))
        }
    }

    fn with_context(&self, context: EncryptionContext) -> Result<Parameters<'a>, KmsError> {
        Ok(Parameters {
            key_member: self.names.key_id,
            foreign: None,
            key_id: self.key_id,
            algorithm: algorithm(self.names.algorithm, self.algorithm, &context)?,
            context,
        })
    }
}

impl Parameters<'_> {
    /// Returns the input for finding the key that decrypts `ciphertext`.
    pub(in super::super) fn input<'a>(&'a self, ciphertext: &'a [u8]) -> DecryptionInput<'a> {
        DecryptionInput {
            ciphertext,
            algorithm: self.algorithm,
            context: &self.context,
            key_member: self.key_member,
            foreign: self.foreign,
            key_id: self.key_id,
        }
    }

    /// Returns the target for finding the key that encrypts. Every request that encrypts has a key id.
    pub(in super::super) fn target(&self) -> EncryptionTarget<'_> {
        EncryptionTarget {
            key_id: self.key_id.unwrap_or_default(),
            algorithm: self.algorithm,
            context: &self.context,
        }
    }
}
