//! Parameter validation and key lookup shared by Encapsulate and Decapsulate.

use kms_domain::KmsError;
use kms_domain::vocabulary::EncapsulationAlgorithm;
use kms_platform::errors::OperationError;
use kms_service::authorization::Authorizer;
use kms_service::usable_key::CheckedKey;
use kms_service::validation::one_of;

/// The common parameters of Encapsulate and Decapsulate.
pub(super) struct EncapsulationRequest<'a> {
    pub(super) key_id: &'a str,
    pub(super) algorithm: EncapsulationAlgorithm,
}

impl<'a> EncapsulationRequest<'a> {
    /// Performs the validation that does not depend on the key.
    pub(super) fn parse(key_id: &'a str, algorithm: &str) -> Result<Self, KmsError> {
        let algorithm = one_of(
            "encapsulationAlgorithm",
            algorithm,
            EncapsulationAlgorithm::ALL,
            EncapsulationAlgorithm::as_str,
        )?;
        Ok(Self { key_id, algorithm })
    }

    /// Authorizes the key and checks that it supports the algorithm.
    pub(super) fn key(&self, authorizer: &Authorizer<'_>) -> Result<CheckedKey, OperationError> {
        authorizer.usable_key(self.key_id, self.algorithm)
    }
}
