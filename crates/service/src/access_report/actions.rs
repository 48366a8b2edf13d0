//! The actions that apply to a key, and their kinds.

use crate::CallAction;
use kms_authz::{Action, stand_in_serves};
use kms_domain::key_states::check_state;
use kms_domain::model::error::StateProblem;
use kms_domain::model::key::Key;
use kms_domain::vocabulary::KeyUsage;
use kms_domain::{KmsError, Operation, Resolved, State};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The kinds of action, in the order in which a report lists them.
const KINDS: [&str; 9] = [
    "encrypt", "decrypt", "sign", "verify", "derive", "read", "grant", "manage", "delete",
];

/// Returns the kinds of which there is an action.
pub(super) fn kinds_of(actions: &[Action]) -> Vec<String> {
    let present: Vec<&str> = actions.iter().map(|action| kind_of(*action)).collect();
    let kinds = KINDS.into_iter().filter(|kind| present.contains(kind));
    kinds.map(str::to_owned).collect()
}

fn kind_of(action: Action) -> &'static str {
    use Operation as O;
    match action.key_operation() {
        _ if action == Action::ReEncryptFrom => "decrypt",
        O::Decrypt | O::Decapsulate => "decrypt",
        O::Sign | O::GenerateMac => "sign",
        O::Verify | O::VerifyMac => "verify",
        O::DeriveSharedSecret => "derive",
        O::CreateGrant | O::RevokeGrant => "grant",
        O::ScheduleKeyDeletion | O::DeleteImportedKeyMaterial => "delete",
        // It changes nothing that a caller can see, but serves only to import material.
        O::GetParametersForImport => "manage",
        operation if operation.uses_keys() => "encrypt",
        operation if operation.is_change() => "manage",
        _ => "read",
    }
}

/// Returns those of `wanted` that can succeed on the key, each with whether its state has to change first.
pub(super) fn possible_on(state: &State, key: &Resolved, wanted: &[Action]) -> Vec<(Action, bool)> {
    let served = actions_of(&key.key);
    let mut possible = Vec::new();
    for &action in wanted {
        let operation = action.key_operation();
        let fits_type = match operation {
            Operation::ReplicateKey | Operation::UpdatePrimaryRegion => key.name().key_id.is_multi_region(),
            _ => !stand_in_serves(operation) || served.contains(&action),
        };
        if !fits_type {
            continue;
        }
        match check_state(state, &key.key, operation, &key.arn) {
            Ok(()) => possible.push((action, false)),
            Err(
                KmsError::UnsupportedOperation(_)
                | KmsError::InvalidState(_, StateProblem::NotPendingDeletion),
            ) => {}
            Err(_) => possible.push((action, true)),
        }
    }
    possible
}

/// The actions that use or describe a key of this type. They are those that a stand-in serves.
pub fn actions_of(key: &Key) -> Vec<Action> {
    actions_for(key.usage, key.spec.is_asymmetric())
}

/// The names of the actions that a stand-in serves on any type of key.
pub(super) static SERVED_ACTIONS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let names: BTreeSet<String> = KeyUsage::ALL
        .iter()
        .flat_map(|usage| [actions_for(*usage, false), actions_for(*usage, true)])
        .flatten()
        .map(|action| action.to_string())
        .collect();
    names.into_iter().collect()
});

fn actions_for(usage: KeyUsage, is_asymmetric: bool) -> Vec<Action> {
    use Operation as O;
    let mut operations = match usage {
        KeyUsage::EncryptDecrypt if is_asymmetric => vec![O::Encrypt, O::Decrypt],
        KeyUsage::EncryptDecrypt => vec![
            O::Encrypt,
            O::Decrypt,
            O::GenerateDataKey,
            O::GenerateDataKeyWithoutPlaintext,
            O::GenerateDataKeyPair,
            O::GenerateDataKeyPairWithoutPlaintext,
        ],
        KeyUsage::SignVerify => vec![O::Sign, O::Verify],
        KeyUsage::GenerateVerifyMac => vec![O::GenerateMac, O::VerifyMac],
        KeyUsage::KeyAgreement => vec![O::DeriveSharedSecret],
        KeyUsage::EncapsulateDecapsulate => vec![O::Encapsulate, O::Decapsulate],
    };
    operations.push(O::DescribeKey);
    if is_asymmetric {
        operations.push(O::GetPublicKey);
    }
    let mut actions: Vec<Action> = operations.into_iter().map(Action::Kms).collect();
    if usage == KeyUsage::EncryptDecrypt {
        actions.extend([Action::ReEncryptFrom, Action::ReEncryptTo]);
    }
    actions
}
