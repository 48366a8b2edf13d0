//! The table of which operations each key state allows. Operations with identical rows are grouped. A test
//! checks that the table in docs/reference/semantics.md matches this one.

use super::KeyState;
use crate::Operation;

/// One cell of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Allowed.
    Ok,
    /// Rejected, with an error that names the state.
    No(Refusal),
    /// Allowed if the key has this ability.
    If(Ability),
    /// Rejected. A key that lacks the ability gets an error about that instead of its state.
    NoAndIf(Refusal, Ability),
}

/// Why a key's state rejects an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The key is disabled.
    Disabled,
    /// The key is pending deletion or pending replica deletion.
    PendingDeletion,
    /// The key is not pending deletion.
    NotPendingDeletion,
    /// The key is pending import.
    PendingImport,
    /// The key's custom key store is disconnected.
    Unavailable,
    /// The key is a replica that is still being created.
    Creating,
    /// A handover of the primary role is in progress.
    Updating,
    /// The key's origin does not support the operation.
    Origin,
}

/// A capability that depends on a key's spec and origin, not on its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ability {
    /// Symmetric encryption keys can rotate. If their material is imported, they rotate only on demand.
    Rotates,
    /// Keys with origin EXTERNAL accept imported material.
    TakesImports,
}

/// Looks up `operation` for a key in `state`. Returns `None` for operations that do not act on a key.
pub const fn verdict(operation: Operation, state: KeyState) -> Option<Verdict> {
    let Some(row) = row(operation) else {
        return None;
    };
    Some(row[column(state)])
}

const fn column(state: KeyState) -> usize {
    match state {
        KeyState::Enabled => 0,
        KeyState::Disabled => 1,
        KeyState::PendingDeletion | KeyState::PendingReplicaDeletion => 2,
        KeyState::PendingImport => 3,
        KeyState::Unavailable => 4,
        KeyState::Creating => 5,
        KeyState::Updating => 6,
    }
}

/// Columns: Enabled, Disabled, PendingDeletion or PendingReplicaDeletion, PendingImport, Unavailable,
/// Creating, Updating.
#[rustfmt::skip]
const fn row(operation: Operation) -> Option<[Verdict; 7]> {
    use Ability::{Rotates, TakesImports};
    use Operation as O;
    use Refusal::{
        Creating, Disabled, NotPendingDeletion, Origin, PendingDeletion, PendingImport, Unavailable, Updating,
    };
    use Verdict::{If, No, NoAndIf, Ok};
    Some(match operation {
        O::CancelKeyDeletion => [
            No(NotPendingDeletion), No(NotPendingDeletion), Ok, No(NotPendingDeletion), No(NotPendingDeletion),
            No(NotPendingDeletion), No(NotPendingDeletion),
        ],
        O::CreateAlias
        | O::TagResource
        | O::UntagResource
        | O::UpdateKeyDescription
        // UpdateAlias checks the state of the new target key.
        | O::UpdateAlias =>
            [Ok, Ok, No(PendingDeletion), Ok, Ok, Ok, Ok],
        O::CreateGrant =>
            [Ok, No(Disabled), No(PendingDeletion), No(PendingImport), Ok, No(Creating), Ok],
        O::Decapsulate
        | O::Decrypt
        | O::DeriveSharedSecret
        | O::Encapsulate
        | O::Encrypt
        | O::GenerateDataKey
        | O::GenerateDataKeyPair
        | O::GenerateDataKeyPairWithoutPlaintext
        | O::GenerateDataKeyWithoutPlaintext
        | O::GenerateMac
        | O::ReEncrypt
        | O::Sign
        | O::Verify
        | O::VerifyMac =>
            [Ok, No(Disabled), No(PendingDeletion), No(PendingImport), No(Unavailable), No(Creating), Ok],
        O::GetPublicKey =>
            [Ok, Ok, No(PendingDeletion), No(PendingImport), No(Unavailable), No(Creating), Ok],
        O::DeleteAlias
        | O::DescribeKey
        | O::GetKeyLastUsage
        | O::GetKeyPolicy
        | O::GetKeyRotationStatus
        | O::ListAliases
        | O::ListGrants
        | O::ListKeyPolicies
        | O::ListKeyRotations
        | O::ListResourceTags
        | O::PutKeyPolicy
        | O::RetireGrant
        | O::RevokeGrant =>
            [Ok, Ok, Ok, Ok, Ok, Ok, Ok],
        O::DeleteImportedKeyMaterial => [
            If(TakesImports), If(TakesImports), If(TakesImports), Ok, No(Unavailable), No(Creating), No(Updating),
        ],
        O::DisableKey | O::EnableKey =>
            [Ok, Ok, No(PendingDeletion), No(PendingImport), Ok, No(Creating), No(Updating)],
        O::DisableKeyRotation | O::EnableKeyRotation => [
            If(Rotates), NoAndIf(Disabled, Rotates), NoAndIf(PendingDeletion, Rotates), No(Origin), If(Rotates),
            No(Creating), No(Updating),
        ],
        O::GetParametersForImport => [
            If(TakesImports), If(TakesImports), NoAndIf(PendingDeletion, TakesImports), Ok, If(TakesImports),
            No(Creating), No(Updating),
        ],
        O::ImportKeyMaterial => [
            If(TakesImports), If(TakesImports), NoAndIf(PendingDeletion, TakesImports), Ok, If(TakesImports),
            No(Creating), Ok,
        ],
        O::ReplicateKey | O::UpdatePrimaryRegion => [
            Ok, No(Disabled), No(PendingDeletion), No(PendingImport), No(Unavailable), No(Creating), No(Updating),
        ],
        O::RotateKeyOnDemand => [
            If(Rotates), No(Disabled), No(PendingDeletion), No(PendingImport), If(Rotates), No(Creating),
            No(Updating),
        ],
        O::ScheduleKeyDeletion =>
            [Ok, Ok, No(PendingDeletion), Ok, Ok, Ok, No(Updating)],
        O::CreateKey
        | O::ListKeys
        | O::GenerateRandom
        | O::ListRetirableGrants
        | O::CreateCustomKeyStore
        | O::DescribeCustomKeyStores
        | O::UpdateCustomKeyStore
        | O::DeleteCustomKeyStore
        | O::ConnectCustomKeyStore
        | O::DisconnectCustomKeyStore =>
            return None,
    })
}
