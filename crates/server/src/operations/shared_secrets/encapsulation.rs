//! What Encapsulate and Decapsulate share: their parameters, and the key that may use them.

use crate::errors::OperationError;
use crate::service::authorization::Asked;
use crate::service::usable_key::UsableKey;
use crate::service::validation::one_of;
use kms_domain::KmsError;
use kms_domain::vocabulary::EncapsulationAlgorithm;

/// By which algorithm, under which key.
pub(super) struct EncapsulationRequest<'a> {
    pub(super) key_id: &'a str,
    pub(super) algorithm: EncapsulationAlgorithm,
}

impl<'a> EncapsulationRequest<'a> {
    /// Checks what can be checked without a key.
    pub(super) fn parse(key_id: &'a str, algorithm: &str) -> Result<Self, KmsError> {
        let algorithm = one_of(
            "encapsulationAlgorithm",
            algorithm,
            EncapsulationAlgorithm::ALL,
            EncapsulationAlgorithm::as_str,
        )?;
        Ok(Self { key_id, algorithm })
    }

    /// The key, if the caller may use it so.
    pub(super) fn key(&self, authorizer: &Asked<'_>) -> Result<UsableKey, OperationError> {
        authorizer.usable_key(self.key_id, self.algorithm)
    }
}
