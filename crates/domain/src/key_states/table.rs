//! The table: operation x state -> verdict. Operations with equal rows stand together. docs/reference/semantics.md shows it, and a test
//! compares the two.

use super::KeyState;
use crate::Operation;

/// One cell of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Allowed.
    Ok,
    /// Refused, and the answer names the state.
    No(Refusal),
    /// Allowed for keys that can do it.
    If(Ability),
    /// Refused. Keys that cannot do it in any state are told that instead.
    NoAndIf(Refusal, Ability),
}

/// What a refusal says of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// It is disabled.
    Disabled,
    /// It awaits its deletion, or that of its replicas.
    PendingDeletion,
    /// It does not await its deletion.
    NotPendingDeletion,
    /// It awaits the import of its material.
    PendingImport,
    /// Its custom key store is disconnected.
    Unavailable,
    /// It is a replica that has not received everything.
    Creating,
    /// Its primary role is being moved.
    Updating,
    /// Its material comes from elsewhere than the operation needs.
    Origin,
}

/// What some keys can do and others cannot, in any state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ability {
    /// Symmetric keys whose material is made here rotate; imported ones on demand only.
    Rotates,
    /// Keys of origin EXTERNAL take imported material.
    TakesImports,
}

/// What `operation` may do to a key in `state`; `None` for operations that name no key.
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

/// Columns: Enabled, Disabled, PendingDeletion or PendingReplicaDeletion, PendingImport, Unavailable, Creating, Updating.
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
        // The key is the one that the alias is moved to.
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
