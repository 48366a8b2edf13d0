//! Parameter validation and key lookup shared by GenerateMac and VerifyMac.

use kms_domain::KmsError;
use kms_domain::limits::MESSAGE_BYTES_MAX;
use kms_domain::vocabulary::MacAlgorithm;
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use kms_service::usable_key::CheckedKey;
use kms_service::validation::{blob_within, one_of};

/// The common parameters of GenerateMac and VerifyMac.
pub(super) struct MacRequest<'a> {
    pub(super) key_id: &'a str,
    pub(super) message: &'a [u8],
    pub(super) algorithm: MacAlgorithm,
}

impl<'a> MacRequest<'a> {
    /// Performs the validation that does not depend on the key.
    pub(super) fn parse(key_id: &'a str, message: &'a [u8], algorithm: &str) -> Result<Self, KmsError> {
        blob_within("message", message, 1, MESSAGE_BYTES_MAX)?;
        let algorithm = one_of("macAlgorithm", algorithm, MacAlgorithm::ALL, MacAlgorithm::as_str)?;
        Ok(Self {
            key_id,
            message,
            algorithm,
        })
    }

    /// Authorizes the key and checks that it supports the algorithm.
    pub(super) fn key(&self, authorizer: &Authorizer<'_>) -> Result<CheckedKey, OperationError> {
        authorizer.usable_key(self.key_id, self.algorithm)
    }
}
