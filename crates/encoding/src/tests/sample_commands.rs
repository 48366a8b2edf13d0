//! Arbitrary log entries.

use kms_domain::messages::{AnyReceipt, AnyShipment};
use kms_domain::model::backup::{AdoptBackupStore, AdoptedStore, RecoverKey, SettledHistory};
use kms_domain::model::command::{
    AbandonReplicas, BeginHandovers, Bootstrap, CreateAccessKey, CreateAccount, CreateKey, CreateKeyFor,
    CreateServiceKey, DeleteAlias, DeleteImportedKeyMaterial, DisableLinkedKey, EnableKeyRotation, EndGrant,
    ExcludeReplicas, ImportKeyMaterial, JoinCouncil, LiftFence, LinkKey, NewMaterial, NoteKeyUsage,
    PledgeBallot, Pulse, PutKeyPolicy, RaiseFeatureLevel, RecordBackupProgress, RecordDismissal,
    RecordLastUses, RecordPredecessor, RecordRestoredCopy, RemakeReplicas, RenewPeerHpkeKey, ReplicateKey,
    RequireBackup, RestoreBlocks, RotateKey, ScheduleKeyDeletion, SetAccessKeyStatus, SetAccountStatus,
    SetAlias, SettleAside, SettleLoss, SuspendFailover, TagResource, TakeHomes, UntagResource,
    UpdateKeyDescription, UpdatePeerBlocks, UpdatePrimaryRegion, VoteForMotion,
};
use kms_domain::model::multi_region::{
    AccessKeyRecord, AccountRecord, IdentityReceipt, IdentityRecord, IdentityShipment, KnownMaterial, Link,
    Linked, MaterialInRecord, Possession, Receipt, SharedDisable, SharedImport, SharedRecord, Shipment,
    ShipmentBody,
};
use kms_domain::model::recovery::{Abandonment, Claim};
use kms_domain::{Command, Guard, Proposal, RequestKey};

use super::sample::{Sample, Source, sampled};

sampled! {
    Proposal { time, principal, request, guard, command }
    RequestKey { operation, id, parameters_hash }
    Guard { keys, aliases, access_keys, accounts, iam, wrapping_key, decided_at }
    Bootstrap {
        cluster, region, incarnation, wrapping_key, hpke_key, signing_public, signing_private_wrapped,
        feature_level, is_witness,
    }
    RenewPeerHpkeKey { peer, incarnation, hpke_key, hpke_public, hpke_valid_until }
    Pulse { readings }
    RecordBackupProgress { covered_index, covered_at }
    RequireBackup { required }
    SuspendFailover { until }
    AdoptBackupStore { store, settled_histories }
    RecoverKey { key, materials, incarnation, survived_destruction }
    AdoptedStore { id, location }
    SettledHistory { incarnation, last_index, is_ancestor }
    RaiseFeatureLevel { level }
    NewMaterial { material_id, wrapped }
    CreateServiceKey { key, alias }
    CreateKeyFor { owner, key }
    LinkKey { key, links }
    Link { in_force, aliases, enabled, has_disabled, disables, is_disable_pending, owner, last_grant, former_primaries, scheduled_by, cancelled }
    Linked { policy, tags, aliases, enabled, disables, protected }
    CreateKey { name, spec, usage, origin, description, policy, tags, multi_region, material }
    UpdateKeyDescription { key, description }
    PutKeyPolicy { key, policy }
    PledgeBallot { number, ballot }
    VoteForMotion { number, ballot, motion }
    SettleLoss { keys }
    ExcludeReplicas { region, keys }
    AbandonReplicas { region, keys }
    Abandonment { incarnation, stamp, proofs, materials, disables }
    SettleAside { key, adopts, incarnations }
    RemakeReplicas { region, keys, incarnation, as_primary }
    JoinCouncil { resolutions }
    LiftFence { alone }
    RecordDismissal { resolution }
    RecordPredecessor { incarnation }
    RecordRestoredCopy { incarnation }
    UpdatePeerBlocks { region, store, discard }
    RestoreBlocks { blocks }
    DisableLinkedKey { key, reported }
    SharedDisable { region, at }
    TakeHomes { resolution, identities }
    Claim { resolution, takes_role, incarnation, stamp, materials, replicas, possession, proofs, unconfirmed }
    Possession { material_id, tag }
    KnownMaterial { material_id, rotation_date, rotation_kind }
    ScheduleKeyDeletion { key, pending_window_days }
    SetAlias { alias, key }
    DeleteAlias { account, alias }
    TagResource { key, tags }
    UntagResource { key, tag_keys }
    EnableKeyRotation { key, period_days }
    RotateKey { key, material }
    ReplicateKey { key, region, incarnation, description, policy, tags }
    UpdatePrimaryRegion { key, target, proof }
    BeginHandovers { handovers }
    ImportKeyMaterial {
        key, token, request_sha256, import_type, matched, material, commitment, expires, description,
    }
    DeleteImportedKeyMaterial { key, material_id }
    NoteKeyUsage { usages }
    RecordLastUses { uses }
    CreateAccount { id, name }
    SetAccountStatus { id, enabled }
    CreateAccessKey { id, principal, secret, user, creator }
    EndGrant { key, id }
    SetAccessKeyStatus { id, enabled }
    AccountRecord { id, name, status, creation_date, revision, deactivations, opts_out_of_protection, former_homes, disputed_by }
    IdentityReceipt { from, from_incarnation, id, revision, outcome }
    SharedRecord {
        stamp, spec, usage, origin, creation_date, current_material, rotation_automatic,
        rotation_period_days, rotation_next_date, on_demand_count, pending, replicas, handover,
        current_rotation_date, current_rotation_kind, primary_incarnation, import, excluded, takeovers, lost_home, lost_copies, linked, kmip,
        abandoned, is_adopted, history,
    }
    SharedImport { pending, materials, terms }
    Receipt { from, key, stamp, incarnation, materials_held, outcome, complete, returned, cancelled, rejoined }
}

impl<M: Sample> Sample for MaterialInRecord<M> {
    fn sample(source: &mut Source) -> Self {
        Self {
            material_id: source.draw(),
            rotation_date: source.draw(),
            rotation_kind: source.draw(),
            material: source.draw(),
            imported: source.draw(),
        }
    }
}

impl<M: Sample> Sample for Shipment<M> {
    fn sample(source: &mut Source) -> Self {
        Self {
            from: source.draw(),
            from_incarnation: source.draw(),
            to: source.draw(),
            key: source.draw(),
            body: source.draw(),
        }
    }
}

impl<M: Sample> Sample for ShipmentBody<M> {
    fn sample(source: &mut Source) -> Self {
        match source.below(7) {
            0 => Self::ReplicaGone {
                incarnation: source.draw(),
            },
            1 => Self::MaterialsImported {
                incarnation: source.draw(),
                revision: source.draw(),
                materials: source.draw(),
                terms: source.draw(),
            },
            2 => Self::Claim(source.draw()),
            3 => Self::Abandoned(source.draw()),
            _ => Self::Record {
                record: source.draw(),
                replica_incarnation: source.draw(),
                materials: source.draw(),
                complete: source.draw(),
                known_materials: source.draw(),
                possession: source.draw(),
                creation: source.draw(),
                proofs: source.draw(),
            },
        }
    }
}

impl<M: Sample> Sample for AnyShipment<M> {
    fn sample(source: &mut Source) -> Self {
        match source.below(5) {
            0 | 1 => Self::Key(source.draw()),
            2 | 3 => Self::Identity(source.draw()),
            _ => Self::Grant(source.draw()),
        }
    }
}

impl Sample for AnyReceipt {
    fn sample(source: &mut Source) -> Self {
        match source.below(5) {
            0 | 1 => Self::Key(source.draw()),
            2 | 3 => Self::Identity(source.draw()),
            _ => Self::Grant(source.draw()),
        }
    }
}

impl<M: Sample> Sample for IdentityShipment<M> {
    fn sample(source: &mut Source) -> Self {
        Self {
            from: source.draw(),
            from_incarnation: source.draw(),
            to: source.draw(),
            lost_home: source.draw(),
            record: match source.below(3) {
                0 => IdentityRecord::Account(source.draw()),
                1 => IdentityRecord::AccessKey(source.draw()),
                _ => IdentityRecord::IamResource(source.draw()),
            },
        }
    }
}

impl<M: Sample> Sample for AccessKeyRecord<M> {
    fn sample(source: &mut Source) -> Self {
        Self {
            id: source.draw(),
            principal: source.draw(),
            status: source.draw(),
            creation_date: source.draw(),
            revision: source.draw(),
            secret: source.draw(),
            user: source.draw(),
            creator: source.draw(),
            deactivations: source.draw(),
            disputed_by: source.draw(),
        }
    }
}

/// The number of `Command` variants.
pub(super) const COMMAND_KINDS: usize = 127;

/// The number of a command's kind, below [`COMMAND_KINDS`].
pub(super) const fn command_kind(command: &Command) -> usize {
    match command {
        Command::Bootstrap(_) => 0,
        Command::Pulse(_) => 1,
        Command::RaiseFeatureLevel(_) => 2,
        Command::CreateKey(_) => 3,
        Command::EnableKey(_) => 4,
        Command::DisableKey(_) => 5,
        Command::UpdateKeyDescription(_) => 6,
        Command::ScheduleKeyDeletion(_) => 7,
        Command::CancelKeyDeletion(_) => 8,
        Command::CreateAlias(_) => 9,
        Command::UpdateAlias(_) => 10,
        Command::DeleteAlias(_) => 11,
        Command::TagResource(_) => 12,
        Command::UntagResource(_) => 13,
        Command::EnableKeyRotation(_) => 14,
        Command::DisableKeyRotation(_) => 15,
        Command::RotateKeyOnDemand(_) => 16,
        Command::RotateKeyAutomatically(_) => 17,
        Command::ReplicateKey(_) => 18,
        Command::UpdatePrimaryRegion(_) => 19,
        Command::AcceptShipment(_) => 20,
        Command::NoteReceipt(_) => 21,
        Command::PairRegion(_) => 22,
        Command::UnpairRegion(_) => 23,
        Command::MarkAllDirty(_) => 24,
        Command::AddHpkeKey(_) => 25,
        Command::RenewPeerHpkeKey(_) => 26,
        Command::PutImportParameters(_) => 27,
        Command::ImportKeyMaterial(_) => 28,
        Command::DeleteImportedKeyMaterial(_) => 29,
        Command::RotateToImportedMaterial(_) => 30,
        Command::NoteKeyUsage(_) => 31,
        Command::CreateAccount(_) => 32,
        Command::SetAccountStatus(_) => 33,
        Command::DeleteAccount(_) => 34,
        Command::CreateAccessKey(_) => 35,
        Command::SetAccessKeyStatus(_) => 36,
        Command::DeleteAccessKey(_) => 37,
        Command::AcceptIdentity(_) => 38,
        Command::NoteIdentityReceipt(_) => 39,
        Command::PutKeyPolicy(_) => 40,
        Command::PledgeBallot(_) => 41,
        Command::VoteForMotion(_) => 42,
        Command::AdoptResolution(_) => 43,
        Command::SettleLoss(_) => 44,
        Command::NoteReturn(_) => 45,
        Command::TakeHomes(_) => 46,
        Command::ExcludeReplicas(_) => 47,
        Command::SettleAside(_) => 48,
        Command::SettleDisputes(_) => 103,
        Command::JoinCouncil(_) => 49,
        Command::RemakeReplicas(_) => 50,
        Command::LiftFence(_) => 51,
        Command::NoteDoubt(_) => 52,
        Command::PutIamResource(_) => 53,
        Command::CreateGrant(_) => 54,
        Command::EndGrant(_) => 55,
        Command::AbandonReplicas(_) => 56,
        Command::PutProviderKeys(_) => 57,
        Command::BlockIdentity(_) => 58,
        Command::UnblockIdentity(_) => 59,
        Command::CreateServiceKey(_) => 60,
        Command::LinkKey(_) => 61,
        Command::ReprieveKey(_) => 62,
        Command::UpdatePeerBlocks(_) => 63,
        Command::RestoreBlocks(_) => 64,
        Command::RecordLastUses(_) => 65,
        Command::CreateKeyStore(_) => 66,
        Command::UpdateKeyStore(_) => 67,
        Command::DeleteKeyStore(_) => 68,
        Command::ConnectKeyStore(_) => 69,
        Command::DisconnectKeyStore(_) => 70,
        Command::ReportKeyStoreConnection(_) => 71,
        Command::RecordRejectedPassword(_) => 72,
        Command::CreateKeyInStore(_) => 73,
        Command::CountEncryptions(_) => 74,
        Command::CreateProxyStore(_) => 75,
        Command::DeleteProxyStore(_) => 76,
        Command::OfferKey(_) => 77,
        Command::WithdrawKey(_) => 78,
        Command::AddProxyCredential(_) => 79,
        Command::RemoveProxyCredential(_) => 80,
        Command::ChangeKeyHierarchy(_) => 81,
        Command::RewrapSecrets(_) => 82,
        Command::PutEndpoints(_) => 83,
        Command::RecordBackupProgress(_) => 84,
        Command::RequireBackup(_) => 85,
        Command::CreateKmipObject(_) => 86,
        Command::ChangeKmipObject(_) => 87,
        Command::ReplicateKmipObject(_) => 88,
        Command::RecoverKmipObject(_) => 89,
        Command::AdoptBackupStore(_) => 90,
        Command::DisableLinkedKey(_) => 91,
        Command::LiftBlocks(_) => 92,
        Command::RecordKmipCoverage(_) => 93,
        Command::ReserveKmipChange(_) => 94,
        Command::PutRevocationList(_) => 95,
        Command::ProtectAccount(_) => 96,
        Command::ProtectByDefault(_) => 121,
        Command::CreateUnprotectedAccount(_) => 122,
        Command::ProtectKeys(_) => 97,
        Command::CreateKeyFor(_) => 110,
        Command::DeleteAliasOf(_) => 111,
        Command::CopyPeerAliases(_) => 98,
        Command::AdoptKey(_) => 99,
        Command::RecordReaders(_) => 100,
        Command::DisableKmipCopy(_) => 101,
        Command::RecordDismissal(_) => 102,
        Command::RecordPredecessor(_) => 112,
        Command::RecordRestoredCopy(_) => 123,
        Command::SettleLostRevocation(_) => 104,
        Command::RecoverKey(_) => 105,
        Command::AcceptGrant(_) => 106,
        Command::RecordGrantReceipt(_) => 107,
        Command::PauseGrants(_) => 108,
        Command::PauseReadingThrough(_) => 109,
        Command::UnblockEverywhere(_) => 113,
        Command::SetRecipients(_) => 114,
        Command::QueueKeys(_) => 115,
        Command::RecordParcels(_) => 116,
        Command::HoldParcel(_) => 117,
        Command::ReleaseParcels(_) => 118,
        Command::AcceptParcel(_) => 119,
        Command::ChangePeerKey(_) => 120,
        Command::ListLostRevocations(_) => 124,
        Command::SuspendFailover(_) => 125,
        Command::BeginHandovers(_) => 126,
    }
}

impl Sample for Command {
    fn sample(source: &mut Source) -> Self {
        match source.below(COMMAND_KINDS) {
            0 => Self::Bootstrap(source.draw()),
            1 => Self::Pulse(source.draw()),
            2 => Self::RaiseFeatureLevel(source.draw()),
            3 => Self::CreateKey(source.draw()),
            4 => Self::EnableKey(source.draw()),
            5 => Self::DisableKey(source.draw()),
            6 => Self::UpdateKeyDescription(source.draw()),
            7 => Self::ScheduleKeyDeletion(source.draw()),
            8 => Self::CancelKeyDeletion(source.draw()),
            9 => Self::CreateAlias(source.draw()),
            10 => Self::UpdateAlias(source.draw()),
            11 => Self::DeleteAlias(source.draw()),
            12 => Self::TagResource(source.draw()),
            13 => Self::UntagResource(source.draw()),
            14 => Self::EnableKeyRotation(source.draw()),
            15 => Self::DisableKeyRotation(source.draw()),
            16 => Self::RotateKeyOnDemand(source.draw()),
            17 => Self::RotateKeyAutomatically(source.draw()),
            18 => Self::ReplicateKey(source.draw()),
            19 => Self::UpdatePrimaryRegion(source.draw()),
            20 => Self::AcceptShipment(source.draw()),
            21 => Self::NoteReceipt(source.draw()),
            22 => Self::PairRegion(source.draw()),
            23 => Self::UnpairRegion(source.draw()),
            24 => Self::MarkAllDirty(source.draw()),
            25 => Self::AddHpkeKey(source.draw()),
            26 => Self::RenewPeerHpkeKey(source.draw()),
            27 => Self::PutImportParameters(source.draw()),
            28 => Self::ImportKeyMaterial(source.draw()),
            29 => Self::DeleteImportedKeyMaterial(source.draw()),
            30 => Self::RotateToImportedMaterial(source.draw()),
            31 => Self::NoteKeyUsage(source.draw()),
            32 => Self::CreateAccount(source.draw()),
            33 => Self::SetAccountStatus(source.draw()),
            34 => Self::DeleteAccount(source.draw()),
            35 => Self::CreateAccessKey(source.draw()),
            36 => Self::SetAccessKeyStatus(source.draw()),
            37 => Self::DeleteAccessKey(source.draw()),
            38 => Self::AcceptIdentity(source.draw()),
            39 => Self::NoteIdentityReceipt(source.draw()),
            40 => Self::PutKeyPolicy(source.draw()),
            41 => Self::PledgeBallot(source.draw()),
            42 => Self::VoteForMotion(source.draw()),
            43 => Self::AdoptResolution(source.draw()),
            44 => Self::SettleLoss(source.draw()),
            45 => Self::NoteReturn(source.draw()),
            46 => Self::TakeHomes(source.draw()),
            47 => Self::ExcludeReplicas(source.draw()),
            48 => Self::SettleAside(source.draw()),
            103 => Self::SettleDisputes(source.draw()),
            49 => Self::JoinCouncil(source.draw()),
            50 => Self::RemakeReplicas(source.draw()),
            51 => Self::LiftFence(source.draw()),
            52 => Self::NoteDoubt(source.draw()),
            53 => Self::PutIamResource(source.draw()),
            54 => Self::CreateGrant(source.draw()),
            55 => Self::EndGrant(source.draw()),
            56 => Self::AbandonReplicas(source.draw()),
            57 => Self::PutProviderKeys(source.draw()),
            58 => Self::BlockIdentity(source.draw()),
            59 => Self::UnblockIdentity(source.draw()),
            60 => Self::CreateServiceKey(source.draw()),
            61 => Self::LinkKey(source.draw()),
            62 => Self::ReprieveKey(source.draw()),
            63 => Self::UpdatePeerBlocks(source.draw()),
            64 => Self::RestoreBlocks(source.draw()),
            66 => Self::CreateKeyStore(source.draw()),
            67 => Self::UpdateKeyStore(source.draw()),
            68 => Self::DeleteKeyStore(source.draw()),
            69 => Self::ConnectKeyStore(source.draw()),
            70 => Self::DisconnectKeyStore(source.draw()),
            71 => Self::ReportKeyStoreConnection(source.draw()),
            72 => Self::RecordRejectedPassword(source.draw()),
            73 => Self::CreateKeyInStore(source.draw()),
            74 => Self::CountEncryptions(source.draw()),
            75 => Self::CreateProxyStore(source.draw()),
            76 => Self::DeleteProxyStore(source.draw()),
            77 => Self::OfferKey(source.draw()),
            78 => Self::WithdrawKey(source.draw()),
            79 => Self::AddProxyCredential(source.draw()),
            80 => Self::RemoveProxyCredential(source.draw()),
            81 => Self::ChangeKeyHierarchy(source.draw()),
            82 => Self::RewrapSecrets(source.draw()),
            83 => Self::PutEndpoints(source.draw()),
            84 => Self::RecordBackupProgress(source.draw()),
            85 => Self::RequireBackup(source.draw()),
            86 => Self::CreateKmipObject(source.draw()),
            87 => Self::ChangeKmipObject(source.draw()),
            88 => Self::ReplicateKmipObject(source.draw()),
            89 => Self::RecoverKmipObject(source.draw()),
            90 => Self::AdoptBackupStore(source.draw()),
            91 => Self::DisableLinkedKey(source.draw()),
            92 => Self::LiftBlocks(source.draw()),
            93 => Self::RecordKmipCoverage(source.draw()),

            94 => Self::ReserveKmipChange(source.draw()),
            95 => Self::PutRevocationList(source.draw()),
            96 => Self::ProtectAccount(source.draw()),
            121 => Self::ProtectByDefault(source.draw()),
            122 => Self::CreateUnprotectedAccount(source.draw()),
            97 => Self::ProtectKeys(source.draw()),
            110 => Self::CreateKeyFor(source.draw()),
            111 => Self::DeleteAliasOf(source.draw()),
            98 => Self::CopyPeerAliases(source.draw()),
            99 => Self::AdoptKey(source.draw()),
            100 => Self::RecordReaders(source.draw()),
            101 => Self::DisableKmipCopy(source.draw()),
            102 => Self::RecordDismissal(source.draw()),
            112 => Self::RecordPredecessor(source.draw()),
            123 => Self::RecordRestoredCopy(source.draw()),
            104 => Self::SettleLostRevocation(source.draw()),
            105 => Self::RecoverKey(source.draw()),
            106 => Self::AcceptGrant(source.draw()),
            107 => Self::RecordGrantReceipt(source.draw()),
            108 => Self::PauseGrants(source.draw()),
            109 => Self::PauseReadingThrough(source.draw()),
            113 => Self::UnblockEverywhere(source.draw()),
            114 => Self::SetRecipients(source.draw()),
            115 => Self::QueueKeys(source.draw()),
            116 => Self::RecordParcels(source.draw()),
            117 => Self::HoldParcel(source.draw()),
            118 => Self::ReleaseParcels(source.draw()),
            119 => Self::AcceptParcel(source.draw()),
            120 => Self::ChangePeerKey(source.draw()),
            124 => Self::ListLostRevocations(source.draw()),
            125 => Self::SuspendFailover(source.draw()),
            126 => Self::BeginHandovers(source.draw()),
            _ => Self::RecordLastUses(source.draw()),
        }
    }
}
