//! The fields that the newest feature level has added to messages. A node at the floor rejects a message or a log
//! entry that has one of them.

use super::AnyShipment;
use crate::feature_level::{
    ACCOUNT_FAILBACK_LEVEL, AUTOMATIC_FAILOVER_LEVEL, CANCELLATIONS_LEVEL, DECIDED_REVOCATIONS_LEVEL,
    DEFAULT_PROTECTION_LEVEL, IDENTIFIED_STATUS_LEVEL, MERGED_CHANGES_LEVEL, PARCELS_LEVEL, REJOINING_LEVEL,
};
use crate::model::council::Motion;
use crate::model::key::Key;
use crate::model::lost_revocations::Revocation;
use crate::model::multi_region::{IdentityRecord, ShipmentBody};
use crate::model::setting::Setting;
use crate::{Command, Row};

impl<M> AnyShipment<M> {
    /// Removes the fields that a receiver at `level` cannot read. Its receipt then has no such field either.
    pub fn fit_level(&mut self, level: u32) {
        match self {
            Self::Key(shipment) if level < CANCELLATIONS_LEVEL => {
                if let ShipmentBody::Record { record, .. } = &mut shipment.body
                    && let Some(settings) = record
                        .linked
                        .as_mut()
                        .and_then(|linked| linked.protected.as_mut())
                {
                    settings.scheduled_by.clear();
                }
            }
            Self::Identity(shipment) if level < IDENTIFIED_STATUS_LEVEL => match &mut shipment.record {
                IdentityRecord::Account(record) => {
                    record.deactivations.clear();
                    record.opts_out_of_protection = false;
                    record.former_homes.clear();
                    record.disputed_by = None;
                }
                IdentityRecord::AccessKey(record) => {
                    record.deactivations.clear();
                    record.disputed_by = None;
                }
                IdentityRecord::IamResource(row) => row.had_deny = false,
            },
            _ => {}
        }
    }
}

impl Command {
    /// The feature level that the command's fields need, if that is above the floor.
    pub fn level_of_fields(&self) -> Option<u32> {
        match self {
            Self::AcceptShipment(shipment) => match &shipment.body {
                ShipmentBody::Record { record, .. } if !record.deletion_id().is_empty() => {
                    Some(CANCELLATIONS_LEVEL)
                }
                _ => None,
            },
            Self::NoteReceipt(receipt) if !receipt.cancelled.is_empty() => Some(CANCELLATIONS_LEVEL),
            Self::NoteReceipt(receipt) if receipt.rejoined.is_some() => Some(REJOINING_LEVEL),
            Self::AcceptIdentity(shipment) if !shipment.record.deactivations().is_empty() => {
                Some(IDENTIFIED_STATUS_LEVEL)
            }
            Self::AcceptIdentity(shipment) => match &shipment.record {
                IdentityRecord::Account(record) if record.opts_out_of_protection => {
                    Some(DEFAULT_PROTECTION_LEVEL)
                }
                IdentityRecord::Account(record)
                    if !record.former_homes.is_empty() || record.disputed_by.is_some() =>
                {
                    Some(ACCOUNT_FAILBACK_LEVEL)
                }
                IdentityRecord::AccessKey(record) if record.disputed_by.is_some() => {
                    Some(ACCOUNT_FAILBACK_LEVEL)
                }
                IdentityRecord::IamResource(row) if row.had_deny => Some(IDENTIFIED_STATUS_LEVEL),
                _ => None,
            },
            Self::PutIamResource(row) if row.had_deny => Some(IDENTIFIED_STATUS_LEVEL),
            Self::SettleDisputes(settle) if settle.setting == Some(Setting::Status) => {
                Some(IDENTIFIED_STATUS_LEVEL)
            }
            Self::RewrapSecrets(rewrap) => rewrap.rows.iter().find_map(|row| level_of_row(&row.read)),
            Self::VoteForMotion(vote) => level_of_motion(&vote.motion),
            Self::AdoptResolution(resolution) => level_of_motion(&resolution.motion),
            Self::JoinCouncil(join) => join
                .resolutions
                .iter()
                .find_map(|resolution| level_of_motion(&resolution.motion)),
            Self::RecoverKey(recovery) => level_of_key(&recovery.key),
            _ => None,
        }
    }
}

fn level_of_row(row: &Row) -> Option<u32> {
    match row {
        Row::Region(row) if row.failover_suspended_until.is_some() => Some(AUTOMATIC_FAILOVER_LEVEL),
        Row::Region(row) if row.restored_copy.is_some() || row.applies_removals => {
            Some(DECIDED_REVOCATIONS_LEVEL)
        }
        Row::LostRevocation(row) => {
            let is_new_kind = matches!(
                row.revocation,
                Revocation::Grants(_) | Revocation::NewerIamResource(_)
            );
            (is_new_kind || row.decision.is_some()).then_some(DECIDED_REVOCATIONS_LEVEL)
        }
        Row::Key(key) => level_of_key(key),
        Row::Region(row) if !row.default_partners.is_empty() => Some(DEFAULT_PROTECTION_LEVEL),
        Row::Account(row) if row.opts_out_of_protection => Some(DEFAULT_PROTECTION_LEVEL),
        Row::Account(row) if !row.deactivations.is_empty() || !row.disputes.is_empty() => {
            Some(IDENTIFIED_STATUS_LEVEL)
        }
        Row::Account(row) if !row.former_homes.is_empty() => Some(ACCOUNT_FAILBACK_LEVEL),
        Row::Loss(row) if row.merged_count > 0 || !row.merged.is_empty() => Some(MERGED_CHANGES_LEVEL),
        Row::Resolution(row) => level_of_motion(&row.motion),
        Row::Ballot(row) => level_of_motion(&row.voted.as_ref()?.motion),
        Row::IamResource(row) if row.had_deny => Some(IDENTIFIED_STATUS_LEVEL),
        Row::Tombstone(row) if !row.deleted_by.is_empty() => Some(CANCELLATIONS_LEVEL),
        Row::AccessKey(row) if !row.deactivations.is_empty() || !row.disputes.is_empty() => {
            Some(IDENTIFIED_STATUS_LEVEL)
        }
        Row::Exchange(_)
        | Row::QueuedChange(_)
        | Row::HeldParcel(_)
        | Row::PeerKey(_)
        | Row::PeerGrant(_) => Some(PARCELS_LEVEL),
        _ => None,
    }
}

fn level_of_key(key: &Key) -> Option<u32> {
    let link = key.link()?;
    (!link.scheduled_by.is_empty() || !link.cancelled.is_empty()).then_some(CANCELLATIONS_LEVEL)
}

fn level_of_motion(motion: &Motion) -> Option<u32> {
    motion.failback.is_some().then_some(ACCOUNT_FAILBACK_LEVEL)
}
