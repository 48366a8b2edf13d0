//! Whether a key can do what is asked: its usage, its state and the algorithm, in this order.

use super::authorization::{Asked, AuthorizedKey};
use super::validation::KeyForms;
use crate::errors::OperationError;
use kms_domain::KmsError;
use kms_domain::vocabulary::{
    EncapsulationAlgorithm, EncryptionAlgorithm, KeyAgreementAlgorithm, KeySpec, KeyUsage, MacAlgorithm,
    SigningAlgorithm,
};
use std::fmt::Display;
use std::ops::Deref;

/// A kind of algorithm: what a key has to be for, and which of them it offers.
pub(crate) trait Algorithm: PartialEq + Display + Copy + 'static {
    const USAGE: KeyUsage;

    /// Those of a key of this spec and usage.
    fn supported(spec: KeySpec, usage: KeyUsage) -> &'static [Self];
}

macro_rules! algorithm {
    ($kind:ty, $usage:ident, $supported:ident) => {
        impl Algorithm for $kind {
            const USAGE: KeyUsage = KeyUsage::$usage;

            fn supported(spec: KeySpec, usage: KeyUsage) -> &'static [Self] {
                spec.$supported(usage)
            }
        }
    };
}

algorithm!(EncryptionAlgorithm, EncryptDecrypt, encryption_algorithms);
algorithm!(SigningAlgorithm, SignVerify, signing_algorithms);
algorithm!(MacAlgorithm, GenerateVerifyMac, mac_algorithms);
algorithm!(KeyAgreementAlgorithm, KeyAgreement, key_agreement_algorithms);
algorithm!(
    EncapsulationAlgorithm,
    EncapsulateDecapsulate,
    encapsulation_algorithms
);

/// A key that the caller may use, in a state that allows it: what gives out key material asks for one.
#[derive(Debug)]
pub(crate) struct UsableKey(AuthorizedKey);

impl Deref for UsableKey {
    type Target = AuthorizedKey;

    fn deref(&self) -> &AuthorizedKey {
        &self.0
    }
}

impl Asked<'_> {
    /// The key that a request names as `keyId`, if the caller may use it so and it can do so.
    pub(crate) fn usable_key(
        &self,
        key_id: &str,
        algorithm: impl Algorithm,
    ) -> Result<UsableKey, OperationError> {
        let key = self.key("keyId", key_id, KeyForms::Any)?;
        Ok(key.into_usable_with(algorithm)?)
    }
}

impl AuthorizedKey {
    /// The key, if its region uses keys and its state allows the operation.
    pub(crate) fn into_usable(self) -> Result<UsableKey, KmsError> {
        self.state().check_fence()?;
        self.check_state()?;
        Ok(UsableKey(self))
    }

    /// The key, if its usage is the one that the algorithm needs, its state allows the operation, and its spec offers it.
    pub(crate) fn into_usable_with<A: Algorithm>(self, algorithm: A) -> Result<UsableKey, KmsError> {
        let (spec, usage) = (self.row().spec, self.row().usage);
        if usage != A::USAGE {
            return Err(KmsError::InvalidKeyUsage(format!(
                "{} key usage is {usage} which is not valid for {}.",
                self.arn(),
                self.operation().as_str()
            )));
        }
        let key = self.into_usable()?;
        if !A::supported(spec, usage).contains(&algorithm) {
            return Err(KmsError::InvalidKeyUsage(format!(
                "Algorithm {algorithm} is incompatible with key spec {spec}."
            )));
        }
        Ok(key)
    }
}
