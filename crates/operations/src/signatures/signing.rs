//! Parameter validation and key lookup shared by Sign and Verify.

use kms_domain::KmsError;
use kms_domain::limits::MESSAGE_BYTES_MAX;
use kms_domain::vocabulary::{MessageType, SigningAlgorithm};
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use kms_service::usable_key::CheckedKey;
use kms_service::validation::{blob_within, one_of};

/// The common parameters of Sign and Verify.
pub(super) struct SigningRequest<'a> {
    pub(super) key_id: &'a str,
    pub(super) message: &'a [u8],
    pub(super) message_type: MessageType,
    pub(super) algorithm: SigningAlgorithm,
}

impl<'a> SigningRequest<'a> {
    /// Performs the validation that does not depend on the key.
    pub(super) fn parse(
        key_id: &'a str,
        message: &'a [u8],
        message_type: Option<&str>,
        algorithm: &str,
    ) -> Result<Self, KmsError> {
        blob_within("message", message, 1, MESSAGE_BYTES_MAX)?;
        let message_type = match message_type {
            None => MessageType::Raw,
            Some(text) => one_of("messageType", text, MessageType::ALL, MessageType::as_str)?,
        };
        let algorithm = one_of(
            "signingAlgorithm",
            algorithm,
            SigningAlgorithm::ALL,
            SigningAlgorithm::as_str,
        )?;
        Ok(Self {
            key_id,
            message,
            message_type,
            algorithm,
        })
    }

    /// Authorizes the key and checks that it supports the algorithm. The message type and length are checked
    /// afterwards, so key errors take precedence.
    pub(super) fn key(&self, authorizer: &Authorizer<'_>) -> Result<CheckedKey, OperationError> {
        let key = authorizer.usable_key(self.key_id, self.algorithm)?;
        self.check_message()?;
        Ok(key)
    }

    fn check_message(&self) -> Result<(), KmsError> {
        let algorithm = self.algorithm;
        let message_type = self.message_type;
        if !algorithm.takes(message_type) {
            return Err(KmsError::Validation(format!(
                "MessageType {message_type} is not supported for algorithm {algorithm}."
            )));
        }
        let (length, name) = match message_type {
            MessageType::Raw => return Ok(()),
            MessageType::Digest | MessageType::PreHash => (algorithm.digest_bytes(), "Digest"),
            MessageType::ExternalMu => (Some(kms_crypto::ml_dsa::MU_BYTES), "Message representative"),
        };
        if length != Some(self.message.len()) {
            return Err(KmsError::Validation(format!(
                "{name} is invalid length for algorithm {algorithm}."
            )));
        }
        Ok(())
    }
}
