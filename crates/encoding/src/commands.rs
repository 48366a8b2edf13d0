//! The encoding of commands, and the feature level that each proposal needs.

use kms_domain::feature_level::{
    ABANDONMENT_LEVEL, ADOPTION_LEVEL, BREAK_GLASS_LEVEL, CONTINUOUS_BACKUP_LEVEL, IAM_LEVEL,
    KEPT_REVOCATIONS_LEVEL, KMIP_DEVICES_LEVEL, KMIP_QUORUM_LEVEL, LOSS_LEVEL, LOST_COPIES_LEVEL,
    MIGRATION_CHECKS_LEVEL, PEER_ALIASES_LEVEL, PROTECTED_IMPORTS_LEVEL, PROTECTION_LEVEL,
    PUBLISHED_ENDPOINTS_LEVEL, READMISSION_LEVEL, REFORM_COUNCIL_LEVEL, REVOCATION_LISTS_LEVEL,
    SHARED_GRANTS_LEVEL, SHARED_REVOCATIONS_LEVEL, STORE_IDENTITY_LEVEL, TOMBSTONE_HISTORY_LEVEL,
    WITNESS_LEVEL,
};
use kms_domain::model::adoption::Adoption;
use kms_domain::model::command;
use kms_domain::model::command::{NewMaterial, RotateKey, SetAlias};
use kms_domain::model::council::{Motion, Resolution};
use kms_domain::model::identity::IdentityId;
use kms_domain::model::kmip::KmipObject;
use kms_domain::model::multi_region::AcceptOutcome::{MaterialsWanted, Yielded};
use kms_domain::model::multi_region::{IdentityRecord, ShipmentBody};
use kms_domain::vocabulary::{NodeId, Principal, Timestamp};
use kms_domain::{Command, Proposal, Row, every_command};
use kms_proto::internal::state::v1 as pb;
use pb::proposal::Command as Variant;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    NewMaterial => NewMaterial { material_id, wrapped };
    SetAlias => SetAlias { alias, key };
    RotateKey => RotateKey { key, material };
    command::SettleAside => SettleAside { key, adopts } renamed { incarnations => lives };
}

/// Converts a command's payload. A bare region name is wrapped in a message.
macro_rules! content {
    (write $content:ident) => {
        $content.to_message()
    };
    (write $content:ident $message:ident) => {
        pb::$message {
            name: $content.to_message(),
        }
    };
    (read $content:ident $name:ident) => {
        Wire::from_message($content, $name)?
    };
    (read $content:ident $name:ident $message:ident) => {
        Wire::from_message($content.name, $name)?
    };
}

/// Maps each command to the protobuf variant of the same name.
macro_rules! commands {
    ($(
        $(#[$doc:meta])* $level:literal $access:ident $command:ident($content:ty) $(in $message:ident)?
            $({ $($field:ident),+ })? by $module:ident::$handler:ident($($proposal_argument:ident)?);
    )+) => {
        $($(messages! { command::$command => $command { $($field),+ }; })?)+

        /// The feature level that this kind of command needs, regardless of its content.
        const fn level_of_name(command: &Command) -> u32 {
            match command {
                $(Command::$command(_) => $level,)+
            }
        }

        impl Wire for Command {
            type Message = Variant;
            message_in_message!();

            fn to_message(&self) -> Variant {
                match self {
                    $(Self::$command(content) => Variant::$command(content!(write content $($message)?)),)+
                }
            }

            fn from_message(message: Variant, name: &'static str) -> Result<Self, DecodeError> {
                Ok(match message {
                    $(Variant::$command(content) => Self::$command(content!(read content name $($message)?)),)+
                })
            }
        }
    };
}

every_command!(commands);

fn has_failover_fields<M>(body: &ShipmentBody<M>) -> bool {
    match body {
        ShipmentBody::Claim(_) => true,
        ShipmentBody::Record {
            known_materials,
            possession,
            ..
        } => !known_materials.is_empty() || possession.is_some(),
        _ => false,
    }
}

/// Whether a shipment has the terms or the bytes of a protected key's imported material.
fn has_shared_imports<M>(body: &ShipmentBody<M>) -> bool {
    match body {
        ShipmentBody::MaterialsImported { terms, .. } => !terms.is_empty(),
        ShipmentBody::Record {
            record, materials, ..
        } => {
            record.import.iter().any(|import| !import.terms.is_empty())
                || materials.iter().any(|material| material.imported.is_some())
        }
        _ => false,
    }
}

/// The feature level that a shipment needs for the optional fields that it sets, or 0 if it sets none.
fn level_of_record<M>(body: &ShipmentBody<M>) -> u32 {
    match body {
        ShipmentBody::Record { record, creation, .. } => {
            let begins_disabled = creation.as_ref().is_some_and(|creation| creation.disabled);
            record
                .feature_level()
                .max(if begins_disabled { LOST_COPIES_LEVEL } else { 0 })
        }
        ShipmentBody::Claim(claim) if claim.unconfirmed => READMISSION_LEVEL,
        ShipmentBody::Abandoned(notice) if !notice.disables.is_empty() => KEPT_REVOCATIONS_LEVEL,
        ShipmentBody::Abandoned(notice) if !notice.materials.is_empty() => PROTECTION_LEVEL,
        ShipmentBody::Abandoned(_) => ABANDONMENT_LEVEL,
        _ => 0,
    }
}

/// The feature level that a row inside `RewrapSecrets` needs, or 0 if that command's own level is enough.
fn level_of_row(row: &Row) -> u32 {
    match row {
        Row::Key(key) if key.history().is_some() => KEPT_REVOCATIONS_LEVEL,
        Row::IamResource(row) if row.history.is_some() => KEPT_REVOCATIONS_LEVEL,
        Row::Key(key) if key.reported_kmip_state().is_some() => KEPT_REVOCATIONS_LEVEL,
        Row::Region(row) if row.dismissed_by.is_some() => KEPT_REVOCATIONS_LEVEL,
        Row::Key(key) if !key.import_terms().is_empty() => PROTECTED_IMPORTS_LEVEL,
        Row::LostRevocation(_) => KEPT_REVOCATIONS_LEVEL,
        Row::EndedGrants(_) | Row::PausedGrants(_) => SHARED_GRANTS_LEVEL,
        Row::Key(key) if key.link().is_some_and(|link| link.last_grant.is_some()) => SHARED_GRANTS_LEVEL,
        Row::Key(key) if key.link().is_some_and(|link| !link.former_primaries.is_empty()) => {
            SHARED_GRANTS_LEVEL
        }
        Row::Aside(row) if row.has_late_grants => SHARED_GRANTS_LEVEL,
        Row::Outbox(row) if row.record.key_of_grants().is_some() => SHARED_GRANTS_LEVEL,
        Row::Key(key) if key.is_disabled_kmip_object() => KEPT_REVOCATIONS_LEVEL,
        Row::ProtectedAccount(_) => PROTECTION_LEVEL,
        Row::Key(key) if key.owner().is_some() => PROTECTION_LEVEL,
        Row::Aside(row) if row.settings.is_some() => PROTECTION_LEVEL,
        Row::Key(key)
            if key
                .link()
                .is_some_and(|link| !link.disables.is_empty() || link.is_disable_pending) =>
        {
            SHARED_REVOCATIONS_LEVEL
        }
        Row::Block(block) if block.all_regions => SHARED_REVOCATIONS_LEVEL,
        Row::PeerBlock(copy) if copy.is_lifted || copy.block.all_regions => SHARED_REVOCATIONS_LEVEL,
        Row::Key(key) => key.kmip_object().map_or(0, KmipObject::feature_level),
        Row::Tombstone(row) if !row.earlier.is_empty() => TOMBSTONE_HISTORY_LEVEL,
        Row::Region(row) if row.is_witness => WITNESS_LEVEL,
        Row::Peer(row) if row.is_witness => WITNESS_LEVEL,
        Row::AccessKey(row) if row.creator.is_some() => KEPT_REVOCATIONS_LEVEL,
        Row::Adoption(row) => level_of_adoption(row),
        Row::ReadThrough(_) => MIGRATION_CHECKS_LEVEL,
        Row::PeerAlias(_) => PEER_ALIASES_LEVEL,
        Row::RevocationList(_) => REVOCATION_LISTS_LEVEL,
        Row::KmipRegion(_) => KMIP_QUORUM_LEVEL,
        Row::IamResource(row) if !row.kmip_devices.is_empty() => KMIP_DEVICES_LEVEL,
        Row::Region(region) if region.backup_store.is_some() || !region.settled_histories.is_empty() => {
            STORE_IDENTITY_LEVEL
        }
        Row::Region(region)
            if region.backup_required || region.covered_index > 0 || region.covered_at.is_some() =>
        {
            CONTINUOUS_BACKUP_LEVEL
        }
        Row::WaitingMaterial(_) => CONTINUOUS_BACKUP_LEVEL,
        _ => 0,
    }
}

fn level_of_adoption(row: &Adoption) -> u32 {
    if row.failures.is_empty() && row.paused_at.is_none() && row.public_key_sha256.is_none() {
        ADOPTION_LEVEL
    } else {
        MIGRATION_CHECKS_LEVEL
    }
}

fn has_creator<M>(record: &IdentityRecord<M>) -> bool {
    matches!(record, IdentityRecord::AccessKey(record) if record.creator.is_some())
}

fn has_devices<M>(record: &IdentityRecord<M>) -> bool {
    matches!(record, IdentityRecord::IamResource(row) if !row.kmip_devices.is_empty())
}

fn has_history(command: &Command) -> bool {
    match command {
        Command::PutIamResource(row) => row.history.is_some(),
        Command::AcceptIdentity(shipment) if let IdentityRecord::IamResource(row) = &shipment.record => {
            row.history.is_some()
        }
        Command::AcceptShipment(shipment) if let ShipmentBody::Record { record, .. } = &shipment.body => {
            record.history.is_some()
        }
        Command::NoteReceipt(receipt) => receipt.returned.is_some(),
        _ => false,
    }
}

/// Whether the proposal refers to an IAM resource or comes from a session.
fn has_iam_fields(proposal: &Proposal) -> bool {
    let is_iam = |id: &IdentityId| matches!(id, IdentityId::IamResource(_));
    let in_command = match &proposal.command {
        Command::CreateAccessKey(access_key) => access_key.user.is_some(),
        Command::AcceptIdentity(shipment) => match &shipment.record {
            IdentityRecord::Account(_) => false,
            IdentityRecord::AccessKey(record) => record.user.is_some(),
            IdentityRecord::IamResource(_) => true,
        },
        Command::NoteIdentityReceipt(receipt) => is_iam(&receipt.id),
        Command::TakeHomes(taken) => taken.identities.iter().any(is_iam),
        _ => false,
    };
    let is_session = |principal: &Principal| principal.arn().starts_with("arn:aws:sts:");
    in_command || !proposal.guard.iam.is_empty() || proposal.principal.as_ref().is_some_and(is_session)
}

/// The feature level that a region must have before this proposal may enter its log.
pub fn feature_level_of(proposal: &Proposal) -> u32 {
    let command = &proposal.command;
    let names_lost_regions = |motion: &Motion| !(motion.lost.is_empty() && motion.order.is_empty());
    let any_reforms_council =
        |resolutions: &[Resolution]| resolutions.iter().any(|r| r.motion.reforms_council());
    let content = match command {
        _ if has_history(command) => KEPT_REVOCATIONS_LEVEL,
        Command::AcceptShipment(shipment) if has_shared_imports(&shipment.body) => PROTECTED_IMPORTS_LEVEL,
        Command::RewrapSecrets(rewrap) => rewrap
            .rows
            .iter()
            .map(|row| level_of_row(&row.read))
            .max()
            .unwrap_or(0),
        Command::BlockIdentity(block) if block.all_regions => SHARED_REVOCATIONS_LEVEL,
        Command::RestoreBlocks(restore) if restore.blocks.iter().any(|block| block.all_regions) => {
            SHARED_REVOCATIONS_LEVEL
        }
        Command::UpdatePeerBlocks(update)
            if update
                .store
                .iter()
                .any(|copy| copy.is_lifted || copy.block.all_regions) =>
        {
            SHARED_REVOCATIONS_LEVEL
        }
        Command::CreateAccessKey(create) if create.creator.is_some() => KEPT_REVOCATIONS_LEVEL,
        Command::AcceptIdentity(shipment) if has_creator(&shipment.record) => KEPT_REVOCATIONS_LEVEL,
        Command::AdoptKey(adopt) if adopt.public_key_sha256.is_some() => MIGRATION_CHECKS_LEVEL,
        Command::RecordReaders(record) if !record.accounts.is_empty() => MIGRATION_CHECKS_LEVEL,
        Command::RecordReaders(record) => record.keys.iter().map(level_of_adoption).max().unwrap_or(0),
        Command::CreateKmipObject(create) => create.object.feature_level(),
        Command::ChangeKmipObject(change) => change.object.feature_level(),
        Command::PutIamResource(row) if !row.kmip_devices.is_empty() => KMIP_DEVICES_LEVEL,
        Command::AcceptIdentity(shipment) if has_devices(&shipment.record) => KMIP_DEVICES_LEVEL,
        Command::Bootstrap(region) if region.is_witness => WITNESS_LEVEL,
        Command::PairRegion(peer) if peer.is_witness => WITNESS_LEVEL,
        Command::PairRegion(peer) if peer.pinned_only => PUBLISHED_ENDPOINTS_LEVEL,
        Command::VoteForMotion(vote) if vote.motion.reforms_council() => REFORM_COUNCIL_LEVEL,
        Command::AdoptResolution(resolution) if resolution.motion.reforms_council() => REFORM_COUNCIL_LEVEL,
        Command::JoinCouncil(joined) if any_reforms_council(&joined.resolutions) => REFORM_COUNCIL_LEVEL,
        Command::VoteForMotion(vote) if vote.motion.is_break_glass() => BREAK_GLASS_LEVEL,
        Command::AdoptResolution(resolution) if resolution.motion.is_break_glass() => BREAK_GLASS_LEVEL,
        Command::VoteForMotion(vote) if names_lost_regions(&vote.motion) => LOSS_LEVEL,
        Command::AdoptResolution(resolution) if names_lost_regions(&resolution.motion) => LOSS_LEVEL,
        Command::AcceptShipment(shipment) if level_of_record(&shipment.body) > 0 => {
            level_of_record(&shipment.body)
        }
        Command::AcceptShipment(shipment) if has_failover_fields(&shipment.body) => LOSS_LEVEL,
        Command::AcceptIdentity(shipment) if shipment.lost_home.is_some() => LOSS_LEVEL,
        Command::NoteReceipt(receipt)
            if matches!(receipt.outcome, Yielded { .. } | MaterialsWanted { .. }) =>
        {
            LOSS_LEVEL
        }
        _ => 0,
    };
    let of_iam = if has_iam_fields(proposal) { IAM_LEVEL } else { 0 };
    level_of_name(command).max(content).max(of_iam)
}

/// A node's clock reading in a Pulse.
impl Wire for (NodeId, Timestamp) {
    type Message = pb::pulse::Reading;
    message_in_message!();

    fn to_message(&self) -> pb::pulse::Reading {
        let (node_id, Timestamp(time)) = *self;
        pb::pulse::Reading { node_id, time }
    }

    fn from_message(reading: pb::pulse::Reading, _: &'static str) -> Result<Self, DecodeError> {
        Ok((reading.node_id, Timestamp(reading.time)))
    }
}
