//! The encoding of rows and their fields.

use std::sync::Arc;

use kms_domain::model::adoption::{Adoption, ReadThrough, Reader};
use kms_domain::model::backup::{AdoptedStore, SettledHistory, WaitingMaterial};
use kms_domain::model::endpoints::PublishedEndpoints;
use kms_domain::model::grant::{Grant, GrantConstraint, GrantPrincipal};
use kms_domain::model::iam::{IamResource, PolicyVersion, Provider, ProviderKeys};
use kms_domain::model::identity::Block;
use kms_domain::model::identity::{AccessKey, Account, Creator};
use kms_domain::model::key::{
    Alias, Deletion, DeletionDeadline, Import, Imported, Key, Material, Revisions, Rotation,
};
use kms_domain::model::last_use::LastUse;
use kms_domain::model::multi_region::RecordId;
use kms_domain::model::multi_region::{Handover, MultiRegion, Replica, Tombstone};
use kms_domain::model::peer_aliases::PeerAlias;
use kms_domain::model::peer_blocks::PeerBlock;
use kms_domain::model::policy_text::PolicyText;
use kms_domain::model::protection::{ProtectedAccount, ProtectedSettings};
use kms_domain::model::recovery::{FailoverProgress, Loss, Yield};
use kms_domain::model::revocation_lists::RevocationList;
use kms_domain::model::rows::{
    Answer, HpkeKeyRow, ImportParameters, KeyUsageRow, OutboxRow, PeerRegion, Refusal, Region, UsedFor,
    WrappingKeyRow,
};
use kms_domain::vocabulary::{KeyOrigin, NodeId, RegionName, Timestamp};
use kms_domain::{Row, every_row_kind};
use kms_proto::internal::state::v1 as pb;
use pb::deletion::Deadline;
use pb::row::Row as Variant;

use super::DecodeError;
use super::identity_records::{record_from_messages, record_to_messages};
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    Adoption => AdoptionRow { key, readers, failures, paused_at, public_key_sha256 };
    ReadThrough => ReadThroughRow { region, account, paused_at, failures };
    Reader => Reader { principal, at };
    RevocationList => RevocationListRow { id, der };
    PeerAlias => PeerAliasRow { region, account, alias, key_id };
    ProtectedAccount => ProtectedAccountRow { account, partners };
    ProtectedSettings => ProtectedSettings { owner, description, deletion, scheduled_by };
    Region => RegionRow {
        cluster, name, incarnation, feature_level, log_time, wrapping_key, hpke_key, signing_public,
        signing_private_wrapped, alias_revision, fenced, as_of, restored_at, backup_required, covered_index,
        covered_at, backup_store, settled_histories, is_witness, dismissed_by, default_partners, restored_copy,
        applies_removals, failover_suspended_until,
    } renamed { rollback_reporters => doubted_by };
    AdoptedStore => AdoptedStore { id, location };
    SettledHistory => SettledHistory { incarnation, last_index, is_ancestor };
    WrappingKeyRow => WrappingKeyRow { id, root_key_id, wrapped, retired };
    HpkeKeyRow => HpkeKeyRow { id, public, private_wrapped, valid_until, signature };
    PeerRegion => PeerRegion {
        name, incarnation, signing_public, hpke_key, hpke_public, hpke_valid_until, issuing_ca_spki_sha256, endpoints,
        pinned_only, is_witness,
    };
    PublishedEndpoints => EndpointsRow { region, incarnation, version, members };
    WaitingMaterial => WaitingMaterialRow { key, material_id, log_index, is_reimport };
    Key => KeyRow {
        name, spec, usage, origin, creation_date, description, policy, tags, enabled, deletion, rotation, current_material,
        next_material_sequence, multi_region, revisions, import, store, kmip,
    } written by without_default_import read by with_default_import;
    Revisions => Revisions { authz, tags, description, material };
    Deletion => Deletion { pending_window_days, shown_date, deadline, is_final };
    Rotation => Rotation { automatic, period_days, next_date, on_demand_count, pending };
    MultiRegion => MultiRegion {
        role, epoch, shared_revision, epoch_promised, incarnation, replicas, creating, handover, proofs,
        lost_home, lost_copies, unconfirmed, abandoned, link, history,
    } renamed { failover => succession, takeovers => taken, break_glass_digest => taken_alone };
    FailoverProgress => Succession {
        resolution, claims, abstains, yielded_by, behind, yielded_to, yielded_before,
    };
    Loss => LossRow { region, resolutions, merged, merged_count } renamed { is_lost => away, was_restored => renewed };
    Handover => Handover { target, epoch, since };
    Import => Import { pending, absent, terms };
    Material => MaterialRow {
        key, material_id, sequence, wrapped, revision, rotation_date, rotation_kind, held_by, imported,
    } read by wrapped_or_imported;
    Imported => Imported { commitment, expires, description, imported_in };
    Alias => AliasRow { account, alias, key_id, creation_date, last_updated_date, revision };
    Tombstone => TombstoneRow {
        key, incarnation, stamp, deleted_at, abandoned, proofs, earlier, deleted_by,
    } renamed { report_to => tell };
    Refusal => Refusal { reason, count, retry_after };
    Answer => AnswerRow { principal, operation, request_id, parameters_hash, reply, remembered_at, sequence };
    ImportParameters => ImportParametersRow {
        id, key, algorithm, wrapping_key_spec, public_sha256, private_wrapped, expires, used,
    };
    UsedFor => UsedFor { request_sha256, material_id };
    KeyUsageRow => KeyUsageRow { key, operation, at, request_id };
    Account => AccountRow { id, name, status, creation_date, home, revision, deactivations, disputes, opts_out_of_protection, former_homes };
    IamResource => IamResourceRow {
        id, account, path, name, creation_date, home, revision, changed, deleted, description, tags, inline_policies,
        attached_policies, boundary, groups, trust, session_seconds_max, versions, default_version, last_version, provider,
        kmip_devices, history, had_deny,
    };
    Provider => Provider { client_ids, thumbprints, key_set };
    ProviderKeys => ProviderKeysRow { id, key_set, fetched };
    LastUse => LastUseRow { of, at, region, service };
    Block => BlockRow { of, reason, operator, since, all_regions };
    PeerBlock => PeerBlockRow { region, tag, incarnation, block, is_lifted };
    Grant => GrantRow {
        key, id, name, creation_date, grantee, retiring, issuing_account, operations, constraint,
    };
    GrantPrincipal => GrantPrincipal { arn, id };
    GrantConstraint => GrantConstraint { is_subset, context };
    AccessKey => AccessKeyRow { id, principal, status, creation_date, home, revision, secret, user, creator, deactivations, disputes };
    Creator => AccessKeyCreator { principal, access_key };
}

macro_rules! row {
    ($($(#[$doc:meta])* $number:literal $kind:ident($($part:ident: $type:ty),+) $($value:ident)::+ in $rows:ident wraps [$($wrapped:ident)?];)+) => {
        impl Wire for Row {
            type Message = pb::Row;
            message_in_message!();

            fn to_message(&self) -> pb::Row {
                let row = match self {
                    Self::Region(row) => Variant::Region(row.to_message()),
                    $(Self::$kind(row) => Variant::$kind(row.to_message()),)+
                };
                pb::Row { row: Some(row) }
            }

            fn from_message(message: pb::Row, name: &'static str) -> Result<Self, DecodeError> {
                Ok(match message.row.ok_or(DecodeError::Missing("row"))? {
                    Variant::Region(row) => Self::Region(Arc::new(Wire::from_message(row, name)?)),
                    $(Variant::$kind(row) => Self::$kind(Arc::new(Wire::from_message(row, name)?)),)+
                })
            }
        }
    };
}

every_row_kind!(row);

/// Omits an empty import status. Rows from before imports were supported have none, and equal keys must have
/// equal bytes.
fn without_default_import(message: pb::KeyRow) -> pb::KeyRow {
    let import = message.import.filter(|import| *import != pb::Import::default());
    pb::KeyRow { import, ..message }
}

/// The inverse of [`without_default_import`].
fn with_default_import(key: Key) -> Result<Key, DecodeError> {
    let import = match (key.origin, key.import) {
        (KeyOrigin::External, None) => Some(Box::default()),
        (KeyOrigin::External, Some(import)) if *import != Import::default() => Some(import),
        (_, None) => None,
        (_, Some(_)) => return Err(DecodeError::NotCanonical),
    };
    Ok(Key { import, ..key })
}

fn wrapped_or_imported(material: Material) -> Result<Material, DecodeError> {
    match (&material.wrapped, &material.imported) {
        (None, None) => Err(DecodeError::Missing("wrapped material")),
        _ => Ok(material),
    }
}

impl Wire for DeletionDeadline {
    type Message = Deadline;
    message_in_message!();

    fn to_message(&self) -> Deadline {
        match self {
            Self::AwaitingReplicas => Deadline::AwaitingReplicas(pb::Nothing {}),
            Self::StartsAtNextPulse => Deadline::StartsAtNextPulse(pb::Nothing {}),
            Self::At(time) => Deadline::At(time.0),
        }
    }

    fn from_message(deadline: Deadline, _: &'static str) -> Result<Self, DecodeError> {
        Ok(match deadline {
            Deadline::AwaitingReplicas(_) => Self::AwaitingReplicas,
            Deadline::StartsAtNextPulse(_) => Self::StartsAtNextPulse,
            Deadline::At(time) => Self::At(Timestamp(time)),
        })
    }
}

impl Wire for (RegionName, Replica) {
    type Message = pb::Replica;
    message_in_message!();

    fn to_message(&self) -> pb::Replica {
        let (region, replica) = self;
        pb::Replica {
            region: region.to_field(),
            incarnation: replica.incarnation.to_field(),
            phase: replica.phase.to_field(),
            acknowledged: replica.acknowledged.to_field(),
            creation: replica.creation.to_field(),
            imports_revision: replica.imports_revision,
            declined: replica.declined.to_field(),
            excluded: replica.excluded,
        }
    }

    fn from_message(message: pb::Replica, name: &'static str) -> Result<Self, DecodeError> {
        let replica = Replica {
            incarnation: Field::from_field(message.incarnation, name)?,
            phase: Field::from_field(message.phase, name)?,
            acknowledged: Field::from_field(message.acknowledged, name)?,
            creation: Field::from_field(message.creation, name)?,
            imports_revision: message.imports_revision,
            declined: Field::from_field(message.declined, name)?,
            excluded: message.excluded,
        };
        Ok((Field::from_field(message.region, name)?, replica))
    }
}

impl Wire for (RegionName, Yield) {
    type Message = pb::Yield;
    message_in_message!();

    fn to_message(&self) -> pb::Yield {
        let (region, yielded) = self;
        pb::Yield {
            region: region.to_field(),
            incarnation: yielded.incarnation.to_field(),
            signature: yielded.signature.to_field(),
        }
    }

    fn from_message(message: pb::Yield, name: &'static str) -> Result<Self, DecodeError> {
        let yielded = Yield {
            incarnation: Field::from_field(message.incarnation, name)?,
            signature: Field::from_field(message.signature, name)?,
        };
        Ok((Field::from_field(message.region, name)?, yielded))
    }
}

impl Wire for (NodeId, String) {
    type Message = pb::MemberEndpoint;
    message_in_message!();

    fn to_message(&self) -> pb::MemberEndpoint {
        let (node_id, endpoint) = self.clone();
        pb::MemberEndpoint { node_id, endpoint }
    }

    fn from_message(message: pb::MemberEndpoint, _: &'static str) -> Result<Self, DecodeError> {
        Ok((message.node_id, message.endpoint))
    }
}

impl Wire for (String, PolicyText) {
    type Message = pb::InlinePolicy;
    message_in_message!();

    fn to_message(&self) -> pb::InlinePolicy {
        let (name, document) = self;
        pb::InlinePolicy {
            name: name.clone(),
            document: document.to_string(),
        }
    }

    fn from_message(message: pb::InlinePolicy, _: &'static str) -> Result<Self, DecodeError> {
        Ok((message.name, message.document.into()))
    }
}

impl Wire for (u32, PolicyVersion) {
    type Message = pb::PolicyVersion;
    message_in_message!();

    fn to_message(&self) -> pb::PolicyVersion {
        let (number, version) = self;
        pb::PolicyVersion {
            number: *number,
            document: version.document.to_string(),
            creation_date: version.creation_date.0,
        }
    }

    fn from_message(message: pb::PolicyVersion, _: &'static str) -> Result<Self, DecodeError> {
        let version = PolicyVersion {
            document: message.document.into(),
            creation_date: Timestamp(message.creation_date),
        };
        Ok((message.number, version))
    }
}

impl Wire for OutboxRow {
    type Message = pb::OutboxRow;
    message_in_message!();

    fn to_message(&self) -> pb::OutboxRow {
        let (key, identity) = record_to_messages(&self.record);
        let (grant, ended_grants, remaining_grants) = match self.record {
            RecordId::Grant(_, id) => (Some(id.to_message()), None, None),
            RecordId::EndedGrants(_, first) => (None, Some(first.to_message()), None),
            RecordId::RemainingGrants(_, first) => (None, None, Some(first.to_message())),
            RecordId::Key(_) | RecordId::Identity(_) => (None, None, None),
        };
        pb::OutboxRow {
            peer: self.peer.to_field(),
            key,
            since: self.since.to_field(),
            refusal: self.refusal.to_field(),
            identity,
            grant,
            ended_grants,
            remaining_grants,
        }
    }

    fn from_message(message: pb::OutboxRow, name: &'static str) -> Result<Self, DecodeError> {
        let subject = record_from_messages(message.key, message.identity)?;
        let record = match (
            subject,
            message.grant,
            message.ended_grants,
            message.remaining_grants,
        ) {
            (subject, None, None, None) => subject,
            (RecordId::Key(key), Some(id), None, None) => RecordId::Grant(key, Wire::from_message(id, name)?),
            (RecordId::Key(key), None, Some(first), None) => {
                RecordId::EndedGrants(key, Wire::from_message(first, name)?)
            }
            (RecordId::Key(key), None, None, Some(first)) => {
                RecordId::RemainingGrants(key, Wire::from_message(first, name)?)
            }
            _ => return Err(DecodeError::NotCanonical),
        };
        Ok(Self {
            peer: Field::from_field(message.peer, name)?,
            record,
            since: Timestamp(message.since),
            refusal: Field::from_field(message.refusal, name)?,
        })
    }
}
