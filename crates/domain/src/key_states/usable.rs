//! Checks an operation against the key state table, and builds the matching error.

use super::KeyState;
use super::table::{Ability, Refusal, Verdict, verdict};
use crate::model::error::StateProblem;
use crate::model::key::{Key, KeyName};
use crate::model::key_store::proxy_not_connected;
use crate::vocabulary::{KeyArn, KeyOrigin, KeySpec, KeyStoreException};
use crate::{KmsError, Operation, State};
use std::sync::Arc;

/// Checks that the key's state allows `operation`. For UpdateAlias, pass the **new** target key. Does not
/// check key usage, algorithms or the caller's permissions.
pub fn check_state(state: &State, key: &Key, operation: Operation, arn: &KeyArn) -> Result<(), KmsError> {
    // Operators re-create the replicas of KMIP objects, and move their primary role, like those of any key.
    if !matches!(
        operation,
        Operation::ReplicateKey | Operation::UpdatePrimaryRegion
    ) {
        key.check_not_kmip(arn)?;
    } else if key.owner().is_some() {
        return Err(KmsError::UnsupportedOperation(format!(
            "{arn} is not a multi-region primary key."
        )));
    }
    if key.store.is_some() && is_refused_in_key_stores(operation) {
        return Err(wrong_origin(key, arn));
    }

    // A partner's copy lacks the imported material that the owner's copy may be using.
    let key_state = state.key_state(key);
    let sets_enabled = matches!(operation, Operation::DisableKey | Operation::EnableKey);
    if sets_enabled && key_state == KeyState::PendingImport && state.is_partner_copy(key) {
        return Ok(());
    }

    match verdict(operation, key_state) {
        None | Some(Verdict::Ok) => Ok(()),
        Some(Verdict::No(refusal)) => Err(refuse(refusal, key, arn)),
        Some(Verdict::If(ability)) => check_ability(ability, key, operation, arn),
        Some(Verdict::NoAndIf(refusal, ability)) => {
            // A spec that cannot rotate is reported only in states that allow rotation. Otherwise the state
            // error wins.
            let by_spec = ability == Ability::Rotates && key.origin == KeyOrigin::AwsKms;
            if !by_spec {
                check_ability(ability, key, operation, arn)?;
            }
            Err(refuse(refusal, key, arn))
        }
    }
}

/// Whether keys in custom key stores do not support the operation, whatever their state.
const fn is_refused_in_key_stores(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::GenerateDataKeyPair
            | Operation::GenerateDataKeyPairWithoutPlaintext
            | Operation::GetPublicKey
            | Operation::GetParametersForImport
            | Operation::ImportKeyMaterial
            | Operation::DeleteImportedKeyMaterial
            | Operation::EnableKeyRotation
            | Operation::DisableKeyRotation
            | Operation::RotateKeyOnDemand
            | Operation::ListKeyRotations
            | Operation::ReplicateKey
            | Operation::UpdatePrimaryRegion
    )
}

fn check_ability(ability: Ability, key: &Key, operation: Operation, arn: &KeyArn) -> Result<(), KmsError> {
    match ability {
        Ability::TakesImports if key.origin != KeyOrigin::External => Err(wrong_origin(key, arn)),
        Ability::Rotates if !may_rotate(key, operation) => Err(match key.spec {
            KeySpec::SymmetricDefault => wrong_origin(key, arn),
            // AWS KMS returns an empty message for a key whose spec cannot rotate.
            _ => KmsError::UnsupportedOperation(String::new()),
        }),
        _ => Ok(()),
    }
}

/// Whether the key supports this rotation operation. For an imported key, the handler of RotateKeyOnDemand
/// also checks that new material is imported.
fn may_rotate(key: &Key, operation: Operation) -> bool {
    let origin_fits = match key.origin {
        KeyOrigin::AwsKms => true,
        KeyOrigin::External => operation == Operation::RotateKeyOnDemand,
        KeyOrigin::AwsCloudHsm | KeyOrigin::ExternalKeyStore | KeyOrigin::Kmip => false,
    };
    origin_fits && key.spec == KeySpec::SymmetricDefault
}

fn refuse(refusal: Refusal, key: &Key, arn: &KeyArn) -> KmsError {
    let problem = match refusal {
        Refusal::Disabled => return KmsError::Disabled(arn.clone()),
        Refusal::Origin => return wrong_origin(key, arn),
        Refusal::PendingDeletion if key.state() == KeyState::PendingReplicaDeletion => {
            StateProblem::PendingReplicaDeletion
        }
        Refusal::PendingDeletion => StateProblem::PendingDeletion,
        Refusal::NotPendingDeletion => StateProblem::NotPendingDeletion,
        Refusal::PendingImport => StateProblem::PendingImport,
        Refusal::Unavailable if key.origin == KeyOrigin::ExternalKeyStore => {
            return proxy_not_connected(KeyStoreException::OperationFailed);
        }
        Refusal::Unavailable => StateProblem::Unavailable,
        Refusal::Creating => StateProblem::Creating,
        Refusal::Updating => StateProblem::Updating,
    };
    KmsError::InvalidState(arn.clone(), problem)
}

/// The error for an operation that the key's origin does not support.
pub(crate) fn wrong_origin(key: &Key, arn: &KeyArn) -> KmsError {
    KmsError::UnsupportedOperation(format!(
        "{arn} origin is {} which is not valid for this operation.",
        key.origin
    ))
}

/// Proof that a key's state allows one operation. Only [`UsableKey::check`] creates it, so code that requires
/// one cannot skip the check.
#[derive(Debug, Clone)]
pub struct UsableKey<'a> {
    key: &'a Arc<Key>,
    arn: KeyArn,
    operation: Operation,
}

impl<'a> UsableKey<'a> {
    /// Looks up the key and checks its state for `operation`.
    ///
    /// # Errors
    /// [`KmsError::KeyNotFound`], [`KmsError::Fenced`], or the error from the key state table.
    pub fn check(state: &'a State, name: &KeyName, operation: Operation) -> Result<Self, KmsError> {
        let (key, arn) = state.existing_key(name)?;
        state.check_fence()?;
        check_state(state, key, operation, &arn)?;
        Ok(Self { key, arn, operation })
    }

    /// The key that passed the state check.
    pub fn key(&self) -> &'a Arc<Key> {
        self.key
    }

    /// The key's ARN in this region.
    pub fn arn(&self) -> &KeyArn {
        &self.arn
    }

    /// The operation for which the key's state was checked.
    pub fn operation(&self) -> Operation {
        self.operation
    }
}
