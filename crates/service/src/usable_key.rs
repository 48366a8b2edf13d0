//! Checks that a key can perform an operation: first its usage, then its state, then the algorithm.

use crate::authorization::{AuthorizedKey, Authorizer};
use crate::validation::KeyForms;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::{
    EncapsulationAlgorithm, EncryptionAlgorithm, KeyAgreementAlgorithm, KeyArn, KeySpec, KeyUsage,
    MacAlgorithm, SigningAlgorithm,
};
use kms_domain::{KmsError, State};
use kms_key_stores::KeyProof;
use kms_platform::errors::OperationError;
use std::fmt::Display;
use std::ops::Deref;

/// A family of algorithms, with the key usage that it requires.
pub trait Algorithm: PartialEq + Display + Copy + 'static {
    /// The usage that a key needs for these algorithms.
    const USAGE: KeyUsage;

    /// The algorithms of this family that a key with this spec and usage supports.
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

/// An authorized key whose state allows the operation. Functions that return key material require one.
#[derive(Debug)]
pub struct CheckedKey(AuthorizedKey);

impl Deref for CheckedKey {
    type Target = AuthorizedKey;

    fn deref(&self) -> &AuthorizedKey {
        &self.0
    }
}

impl KeyProof for CheckedKey {
    fn row(&self) -> &Key {
        self.0.row()
    }

    fn arn(&self) -> &KeyArn {
        self.0.arn()
    }

    fn state(&self) -> &State {
        self.0.state()
    }
}

impl Authorizer<'_> {
    /// Authorizes the key in the request's `keyId` and checks that it can be used with `algorithm`.
    pub fn usable_key(&self, key_id: &str, algorithm: impl Algorithm) -> Result<CheckedKey, OperationError> {
        let key = self.key("keyId", key_id, KeyForms::Any)?;
        Ok(key.into_usable_with(algorithm)?)
    }
}

impl AuthorizedKey {
    /// Checks that the region is not fenced and that the key state allows the operation.
    pub fn into_usable(self) -> Result<CheckedKey, KmsError> {
        self.state().check_fence()?;
        self.check_state()?;
        Ok(CheckedKey(self))
    }

    /// Like [`Self::into_usable`], but also checks that the key's usage and spec support `algorithm`.
    pub fn into_usable_with<A: Algorithm>(self, algorithm: A) -> Result<CheckedKey, KmsError> {
        let spec = self.row().spec;
        let usage = self.row().usage;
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
