//! Random rows, replies and errors.

use std::collections::BTreeSet;
use std::sync::Arc;

use kms_domain::model::adoption::{
    AdoptKey, Adoption, PauseReadingThrough, ReadThrough, Reader, RecordReaders,
};
use kms_domain::model::backup::WaitingMaterial;
use kms_domain::model::council::{
    BallotId, BallotResponse, BallotRow, CouncilMember, Failback, Motion, Resolution, Vote, VotedFor,
};
use kms_domain::model::endpoints::PublishedEndpoints;
use kms_domain::model::error::StateProblem;
use kms_domain::model::grant::{Grant, GrantConstraint, GrantPrincipal};
use kms_domain::model::iam::{IamResource, PolicyVersion, Provider, ProviderKeys};
use kms_domain::model::identity::Block;
use kms_domain::model::identity::{AccessKey, AccessKeyStatus, Account, AccountStatus, Creator};
use kms_domain::model::key::{
    Alias, Deletion, DeletionDeadline, Import, ImportTerm, Imported, Key, Material, Revisions, Rotation,
};
use kms_domain::model::last_use::LastUse;
use kms_domain::model::multi_region::{
    AcceptOutcome, Handover, HandoverProof, IdentityOutcome, MultiRegion, Replica, ReplicaCreation,
    ReplicaPhase, Role, Tombstone,
};
use kms_domain::model::peer_aliases::{CopyPeerAliases, PeerAlias};
use kms_domain::model::peer_blocks::PeerBlock;
use kms_domain::model::protection::{ProtectByDefault, ProtectKeys, ProtectedAccount, ProtectedSettings};
use kms_domain::model::recovery::{FailoverProgress, Loss, Yield};
use kms_domain::model::recovery::{RolledBackChanges, RotationSetting, Takeover};
use kms_domain::model::revocation_lists::{PutRevocationList, RevocationList};
use kms_domain::model::rows::{
    Answer, HpkeKeyRow, ImportParameters, KeyUsageRow, OutboxRow, PeerRegion, Refusal, Region, UsedFor,
    WrappingKeyRow,
};
use kms_domain::vocabulary::Operation;
use kms_domain::vocabulary::{GrantOperation, KeyOrigin};
use kms_domain::{KmsError, Reply, Row};

use super::sample::{Sample, Source, sampled};

sampled! {
    RevocationList { id, der }
    PutRevocationList { list, replaces }
    ProtectedAccount { account, partners }
    ProtectedSettings { owner, description, deletion, scheduled_by }
    ProtectByDefault { partners }
    ProtectKeys { keys }
    PeerAlias { region, account, alias, key_id }
    CopyPeerAliases { aliases, removes }
    Adoption { key, readers, failures, paused_at, public_key_sha256 }
    ReadThrough { region, account, paused_at, failures }
    PauseReadingThrough { region, account, key_id, paused }
    Reader { principal, at }
    AdoptKey { key, aliases, enabled, rotation_period_days, replicas, is_replica, public_key_sha256 }
    RecordReaders { keys, accounts }
    WaitingMaterial { key, material_id, log_index, is_reimport }
    Region {
        cluster, name, incarnation, feature_level, log_time, wrapping_key, hpke_key, signing_public,
        signing_private_wrapped, alias_revision, fenced, rollback_reporters, dismissed_by, default_partners,
        restored_copy, applies_removals, as_of, restored_at, failover_suspended_until,
        backup_required, covered_index, covered_at, backup_store, settled_histories, is_witness,
    }
    WrappingKeyRow { id, root_key_id, wrapped, retired }
    HpkeKeyRow { id, public, private_wrapped, valid_until, signature }
    PeerRegion {
        name, incarnation, signing_public, hpke_key, hpke_public, hpke_valid_until, issuing_ca_spki_sha256,
        endpoints, pinned_only, is_witness,
    }
    Deletion { pending_window_days, shown_date, deadline, is_final }
    Rotation { automatic, period_days, next_date, on_demand_count, pending }
    Revisions { authz, tags, description, material }
    MultiRegion {
        role, epoch, shared_revision, epoch_promised, incarnation, replicas, creating, handover, proofs, failover,
        takeovers, lost_home, break_glass_digest, lost_copies, unconfirmed, abandoned, link, history,
    }
    FailoverProgress { resolution, claims, abstains, yielded_to, yielded_by, behind, yielded_before }
    Yield { incarnation, signature }
    Loss { region, resolutions, is_lost, was_restored, merged, merged_count }
    RolledBackChanges { key, since, rotation, on_demand_rotations, replicas, moved_to, imported, settings, has_late_grants }
    RotationSetting { automatic, period_days }
    Takeover { stamp, rotation, on_demand_count }
    Replica { incarnation, phase, acknowledged, creation, imports_revision, declined, excluded }
    ReplicaCreation { principal, description, policy, tags, disabled }
    Handover { target, epoch, since }
    HandoverProof { from, to, signature }
    Import { pending, absent, terms }
    ImportTerm { material_id, author, number, until, is_superseded }
    Imported { commitment, expires, description, imported_in }
    ImportParameters {
        id, key, algorithm, wrapping_key_spec, public_sha256, private_wrapped, expires, used,
    }
    UsedFor { request_sha256, material_id }
    KeyUsageRow { key, operation, at, request_id }
    Account { id, name, status, creation_date, home, revision, deactivations, disputes, opts_out_of_protection, former_homes }
    AccessKey { id, principal, status, creation_date, home, revision, secret, user, creator, deactivations, disputes }
    Creator { principal, access_key }
    IamResource {
        id, account, path, name, creation_date, home, revision, changed, deleted, description, tags, inline_policies,
        attached_policies, boundary, groups, trust, session_seconds_max, versions, default_version, last_version, provider,
        kmip_devices, history, had_deny,
    }
    Provider { client_ids, thumbprints, key_set }
    ProviderKeys { id, key_set, fetched }
    LastUse { of, at, region, service }
    Block { of, reason, operator, since, all_regions }
    PeerBlock { region, tag, incarnation, block, is_lifted }
    PolicyVersion { document, creation_date }
    Grant { key, id, name, creation_date, grantee, retiring, issuing_account, operations, constraint }
    GrantPrincipal { arn, id }
    GrantConstraint { is_subset, context }
    Alias { account, alias, key_id, creation_date, last_updated_date, revision }
    Tombstone { key, incarnation, stamp, report_to, deleted_at, abandoned, proofs, earlier, deleted_by }
    OutboxRow { peer, record, since, refusal }
    Refusal { reason, count, retry_after }
    CouncilMember { region, incarnation, signing_public }
    BallotId { round, region }
    Motion { previous, members, reason, operator, time, lost, order, consents, second_operator, founders, failback }
    Failback { from, to, accounts }
    VotedFor { ballot, motion }
    BallotRow { number, promised, voted }
    Vote { region, signature }
    Resolution { number, digest, ballot, motion, votes }
    Answer { principal, operation, request_id, parameters_hash, reply, remembered_at, sequence }
}

impl Sample for Key {
    /// A key has an import status if and only if its origin is EXTERNAL.
    fn sample(source: &mut Source) -> Self {
        let origin = source.draw();
        Self {
            name: source.draw(),
            spec: source.draw(),
            usage: source.draw(),
            origin,
            creation_date: source.draw(),
            description: source.draw(),
            policy: source.draw(),
            tags: source.draw(),
            enabled: source.draw(),
            deletion: source.draw(),
            rotation: source.draw(),
            current_material: source.draw(),
            import: (origin == KeyOrigin::External).then(|| source.draw()),
            next_material_sequence: source.draw(),
            kmip: source.draw(),
            multi_region: source.draw(),
            revisions: source.draw(),
            store: source.draw(),
        }
    }
}

impl Sample for PublishedEndpoints {
    fn sample(source: &mut Source) -> Self {
        Self {
            region: source.draw(),
            incarnation: source.draw(),
            version: source.draw(),
            members: source.draw::<Vec<(u64, String)>>().into_iter().collect(),
        }
    }
}

impl Sample for Material {
    /// Only imported material may be without its bytes.
    fn sample(source: &mut Source) -> Self {
        let imported: Option<Box<Imported>> = source.draw();
        let has_bytes = imported.is_none() || source.draw();
        Self {
            key: source.draw(),
            material_id: source.draw(),
            sequence: source.draw(),
            wrapped: has_bytes.then(|| source.draw()),
            revision: source.draw(),
            rotation_date: source.draw(),
            rotation_kind: source.draw(),
            held_by: source
                .draw::<Vec<kms_domain::vocabulary::RegionName>>()
                .into_iter()
                .collect(),
            imported,
        }
    }
}

impl Sample for Operation {
    fn sample(source: &mut Source) -> Self {
        source.one_of(Self::ALL)
    }
}

impl Sample for AccountStatus {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[Self::Active, Self::Disabled, Self::Deleted])
    }
}

impl Sample for AccessKeyStatus {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[Self::Active, Self::Inactive, Self::Deleted])
    }
}

impl Sample for Role {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[Self::Primary, Self::Replica])
    }
}

impl Sample for ReplicaPhase {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[Self::Creating, Self::Active])
    }
}

impl Sample for DeletionDeadline {
    fn sample(source: &mut Source) -> Self {
        match source.below(3) {
            0 => Self::AwaitingReplicas,
            1 => Self::StartsAtNextPulse,
            _ => Self::At(source.draw()),
        }
    }
}

impl Sample for BTreeSet<GrantOperation> {
    fn sample(source: &mut Source) -> Self {
        let length = source.below(4);
        (0..length).map(|_| source.one_of(GrantOperation::ALL)).collect()
    }
}

impl Sample for StateProblem {
    fn sample(source: &mut Source) -> Self {
        source.one_of(&[
            Self::PendingDeletion,
            Self::PendingReplicaDeletion,
            Self::NotPendingDeletion,
            Self::PendingImport,
            Self::Unavailable,
            Self::Creating,
            Self::Updating,
            Self::RotationPending,
            Self::NoImportedMaterialToRotateTo,
            Self::ImportedMaterialPending,
            Self::Destroyed,
            Self::Offered,
        ])
    }
}

/// The number of `Row` variants.
pub(super) const ROW_KINDS: usize = 45;

/// The number of a row's kind, below [`ROW_KINDS`].
pub(super) const fn row_kind(row: &Row) -> usize {
    match row {
        Row::Region(_) => 0,
        Row::WrappingKey(_) => 1,
        Row::HpkeKey(_) => 2,
        Row::Peer(_) => 3,
        Row::Key(_) => 4,
        Row::Material(_) => 5,
        Row::Alias(_) => 6,
        Row::Tombstone(_) => 7,
        Row::Outbox(_) => 8,
        Row::Answer(_) => 9,
        Row::ImportParameters(_) => 10,
        Row::KeyUsage(_) => 11,
        Row::Account(_) => 12,
        Row::AccessKey(_) => 13,
        Row::Ballot(_) => 14,
        Row::Resolution(_) => 15,
        Row::Loss(_) => 16,
        Row::Aside(_) => 17,
        Row::IamResource(_) => 18,
        Row::Grant(_) => 19,
        Row::ProviderKeys(_) => 20,
        Row::Block(_) => 21,
        Row::PeerBlock(_) => 22,
        Row::LastUse(_) => 23,
        Row::KeyStore(_) => 24,
        Row::DeletedHsmKey(_) => 25,
        Row::EncryptionCount(_) => 26,
        Row::ProxyStore(_) => 27,
        Row::KeyHierarchy(_) => 28,
        Row::Endpoints(_) => 29,
        Row::WaitingMaterial(_) => 30,
        Row::KmipRegion(_) => 31,
        Row::RevocationList(_) => 32,
        Row::ProtectedAccount(_) => 33,
        Row::PeerAlias(_) => 34,
        Row::Adoption(_) => 35,
        Row::LostRevocation(_) => 36,
        Row::EndedGrants(_) => 37,
        Row::PausedGrants(_) => 38,
        Row::ReadThrough(_) => 39,
        Row::Exchange(_) => 40,
        Row::QueuedChange(_) => 41,
        Row::HeldParcel(_) => 42,
        Row::PeerKey(_) => 43,
        Row::PeerGrant(_) => 44,
    }
}

impl Sample for Row {
    fn sample(source: &mut Source) -> Self {
        match source.below(ROW_KINDS) {
            0 => Self::Region(Arc::new(source.draw())),
            1 => Self::WrappingKey(Arc::new(source.draw())),
            2 => Self::HpkeKey(Arc::new(source.draw())),
            3 => Self::Peer(Arc::new(source.draw())),
            4 => Self::Key(Arc::new(source.draw())),
            5 => Self::Material(Arc::new(source.draw())),
            6 => Self::Alias(Arc::new(source.draw())),
            7 => Self::Tombstone(Arc::new(source.draw())),
            8 => Self::Outbox(Arc::new(source.draw())),
            9 => Self::Answer(Arc::new(source.draw())),
            10 => Self::ImportParameters(Arc::new(source.draw())),
            11 => Self::KeyUsage(Arc::new(source.draw())),
            12 => Self::Account(Arc::new(source.draw())),
            13 => Self::AccessKey(Arc::new(source.draw())),
            14 => Self::Ballot(Arc::new(source.draw())),
            15 => Self::Resolution(Arc::new(source.draw())),
            16 => Self::Loss(Arc::new(source.draw())),
            17 => Self::Aside(Arc::new(source.draw())),
            18 => Self::IamResource(Arc::new(source.draw())),
            19 => Self::Grant(Arc::new(source.draw())),
            20 => Self::ProviderKeys(Arc::new(source.draw())),
            21 => Self::Block(Arc::new(source.draw())),
            22 => Self::PeerBlock(Arc::new(source.draw())),
            24 => Self::KeyStore(Arc::new(source.draw())),
            25 => Self::DeletedHsmKey(Arc::new(source.draw())),
            26 => Self::EncryptionCount(Arc::new(source.draw())),
            27 => Self::ProxyStore(Arc::new(source.draw())),
            28 => Self::KeyHierarchy(Arc::new(source.draw())),
            29 => Self::Endpoints(Arc::new(source.draw())),
            30 => Self::WaitingMaterial(Arc::new(source.draw())),
            31 => Self::KmipRegion(Arc::new(source.draw())),
            32 => Self::RevocationList(Arc::new(source.draw())),
            33 => Self::ProtectedAccount(Arc::new(source.draw())),
            34 => Self::PeerAlias(Arc::new(source.draw())),
            35 => Self::Adoption(Arc::new(source.draw())),
            36 => Self::LostRevocation(Arc::new(source.draw())),
            37 => Self::EndedGrants(Arc::new(source.draw())),
            38 => Self::PausedGrants(Arc::new(source.draw())),
            39 => Self::ReadThrough(Arc::new(source.draw())),
            40 => Self::Exchange(Arc::new(source.draw())),
            41 => Self::QueuedChange(Arc::new(source.draw())),
            42 => Self::HeldParcel(Arc::new(source.draw())),
            43 => Self::PeerKey(Arc::new(source.draw())),
            44 => Self::PeerGrant(Arc::new(source.draw())),
            _ => Self::LastUse(Arc::new(source.draw())),
        }
    }
}

/// The number of `Reply` variants.
pub(super) const REPLY_KINDS: usize = 15;

/// The number of a reply's kind, below [`REPLY_KINDS`].
pub(super) const fn reply_kind(reply: &Reply) -> usize {
    match reply {
        Reply::Done => 0,
        Reply::KeyCreated { .. } => 1,
        Reply::DeletionScheduled { .. } => 2,
        Reply::RecordAccepted(_) => 3,
        Reply::AcknowledgementRecorded { .. } => 4,
        Reply::SharedChanged(_) => 5,
        Reply::Pulsed { .. } => 6,
        Reply::KeyMaterialImported { .. } => 7,
        Reply::KeyMaterialDeleted { .. } => 8,
        Reply::AccessKeyCreated { .. } => 9,
        Reply::IdentityAccepted(_) => 10,
        Reply::Council(_) => 11,
        Reply::GrantCreated { .. } => 12,
        Reply::KeyStoreCreated { .. } => 13,
        Reply::GrantAccepted(_) => 14,
    }
}

impl Sample for Reply {
    fn sample(source: &mut Source) -> Self {
        match source.below(REPLY_KINDS) {
            0 => Self::Done,
            1 => Self::KeyCreated {
                key_id: source.draw(),
            },
            2 => Self::DeletionScheduled {
                deletion_date: source.draw(),
            },
            3 => Self::RecordAccepted(source.draw()),
            4 => Self::AcknowledgementRecorded {
                settled: source.draw(),
            },
            5 => Self::SharedChanged(source.draw()),
            6 => Self::Pulsed {
                log_time: source.draw(),
            },
            7 => Self::KeyMaterialImported {
                material_id: source.draw(),
            },
            8 => Self::KeyMaterialDeleted {
                material_id: source.draw(),
            },
            9 => Self::AccessKeyCreated { id: source.draw() },
            10 => Self::IdentityAccepted(source.draw()),
            11 => Self::Council(source.draw()),
            13 => Self::KeyStoreCreated { id: source.draw() },
            14 => Self::GrantAccepted(source.draw()),
            _ => Self::GrantCreated { id: source.draw() },
        }
    }
}

impl Sample for BallotResponse {
    fn sample(source: &mut Source) -> Self {
        match source.below(4) {
            0 => Self::Promised(source.draw()),
            1 => Self::Voted,
            2 => Self::Outbid(source.draw()),
            _ => Self::Newest(source.draw()),
        }
    }
}

impl Sample for IdentityOutcome {
    fn sample(source: &mut Source) -> Self {
        match source.below(3) {
            0 => Self::Adopted {
                revision: source.draw(),
            },
            1 => Self::Stale {
                revision: source.draw(),
            },
            _ => Self::Refused {
                reason: source.draw(),
            },
        }
    }
}

/// The number of `AcceptOutcome` variants.
pub(super) const OUTCOME_KINDS: usize = 10;

/// The number of an outcome's kind, below [`OUTCOME_KINDS`].
pub(super) const fn outcome_kind(outcome: &AcceptOutcome) -> usize {
    match outcome {
        AcceptOutcome::Adopted { .. } => 0,
        AcceptOutcome::Stale { .. } => 1,
        AcceptOutcome::Gone { .. } => 2,
        AcceptOutcome::GoneRecorded => 3,
        AcceptOutcome::NotPrimary { .. } => 4,
        AcceptOutcome::Refused { .. } => 5,
        AcceptOutcome::HandoverDeclined { .. } => 6,
        AcceptOutcome::ImportsRecorded { .. } => 7,
        AcceptOutcome::Yielded { .. } => 8,
        AcceptOutcome::MaterialsWanted { .. } => 9,
    }
}

impl Sample for AcceptOutcome {
    fn sample(source: &mut Source) -> Self {
        match source.below(OUTCOME_KINDS) {
            0 => Self::Adopted { stamp: source.draw() },
            1 => Self::Stale { stamp: source.draw() },
            2 => Self::Gone {
                incarnation: source.draw(),
            },
            3 => Self::GoneRecorded,
            4 => Self::NotPrimary {
                primary: source.draw(),
            },
            5 => Self::Refused {
                reason: source.draw(),
            },
            6 => Self::HandoverDeclined {
                epoch_counter: source.draw(),
                reason: source.draw(),
            },
            7 => Self::ImportsRecorded {
                revision: source.draw(),
            },
            8 => Self::Yielded {
                resolution: source.draw(),
                incarnation: source.draw(),
                signature: source.draw(),
            },
            _ => Self::MaterialsWanted {
                incarnation: source.draw(),
            },
        }
    }
}

/// The number of `KmsError` variants.
pub(super) const ERROR_KINDS: usize = 39;

/// The number of an error's kind, below [`ERROR_KINDS`].
pub(super) const fn error_kind(error: &KmsError) -> usize {
    match error {
        KmsError::KeyNotFound(_) => 0,
        KmsError::AliasNotFound(_) => 1,
        KmsError::InvalidKeyId(_) => 2,
        KmsError::InvalidArn(_) => 3,
        KmsError::Disabled(_) => 4,
        KmsError::InvalidState(..) => 5,
        KmsError::UnsupportedOperation(_) => 6,
        KmsError::AlreadyExists(_) => 7,
        KmsError::InvalidAliasName(_) => 8,
        KmsError::LimitExceeded(_) => 9,
        KmsError::Tag(_) => 10,
        KmsError::Validation(_) => 11,
        KmsError::MalformedPolicyDocument(_) => 12,
        KmsError::InvalidMarker => 13,
        KmsError::InvalidCiphertext => 14,
        KmsError::IncorrectKey => 15,
        KmsError::InvalidKeyUsage(_) => 16,
        KmsError::KeyUnavailable(_) => 17,
        KmsError::AccessDenied(_) => 18,
        KmsError::DryRun => 19,
        KmsError::RequestIdReused => 20,
        KmsError::RegionNotPaired(_) => 21,
        KmsError::StaleGuard => 22,
        KmsError::Bootstrap(_) => 23,
        KmsError::DependencyTimeout(_) => 24,
        KmsError::Internal(_) => 25,
        KmsError::IncorrectKeyMaterial(_) => 26,
        KmsError::InvalidImportToken => 27,
        KmsError::ExpiredImportToken => 28,
        KmsError::InvalidSignature => 29,
        KmsError::InvalidMac => 30,
        KmsError::AccessKeyEnded => 31,
        KmsError::IdentityNotFound(_) => 32,
        KmsError::NotHomeRegion(..) => 33,
        KmsError::IdentityConflict(_) => 34,
        KmsError::ArnNotFound(_) => 35,
        KmsError::Fenced(_) => 36,
        KmsError::NotFound(_) => 37,
        KmsError::KeyStore(..) => 38,
    }
}

impl Sample for KmsError {
    fn sample(source: &mut Source) -> Self {
        match source.below(ERROR_KINDS) {
            0 => Self::KeyNotFound(source.draw()),
            1 => Self::AliasNotFound(source.draw()),
            2 => Self::InvalidKeyId(source.draw()),
            3 => Self::InvalidArn(source.draw()),
            4 => Self::Disabled(source.draw()),
            5 => Self::InvalidState(source.draw(), source.draw()),
            6 => Self::UnsupportedOperation(source.draw()),
            7 => Self::AlreadyExists(source.draw()),
            8 => Self::InvalidAliasName(source.draw()),
            9 => Self::LimitExceeded(source.draw()),
            10 => Self::Tag(source.draw()),
            11 => Self::Validation(source.draw()),
            12 => Self::MalformedPolicyDocument(source.draw()),
            13 => Self::InvalidMarker,
            14 => Self::InvalidCiphertext,
            15 => Self::IncorrectKey,
            16 => Self::InvalidKeyUsage(source.draw()),
            17 => Self::KeyUnavailable(source.draw()),
            18 => Self::AccessDenied(source.draw()),
            19 => Self::DryRun,
            20 => Self::RequestIdReused,
            21 => Self::RegionNotPaired(source.draw()),
            22 => Self::StaleGuard,
            23 => Self::Bootstrap(source.draw()),
            24 => Self::DependencyTimeout(source.draw()),
            25 => Self::Internal(source.draw()),
            26 => Self::IncorrectKeyMaterial(source.draw()),
            27 => Self::InvalidImportToken,
            28 => Self::ExpiredImportToken,
            29 => Self::InvalidSignature,
            30 => Self::InvalidMac,
            31 => Self::AccessKeyEnded,
            32 => Self::IdentityNotFound(source.draw()),
            33 => Self::NotHomeRegion(source.draw(), source.draw()),
            34 => Self::IdentityConflict(source.draw()),
            35 => Self::ArnNotFound(source.draw()),
            36 => Self::Fenced(source.draw()),
            38 => Self::KeyStore(source.draw(), source.draw()),
            _ => Self::NotFound(source.draw()),
        }
    }
}
