//! The encoding of replies, which are returned to the proposer and cached in rows.

use kms_domain::Reply;
use kms_domain::vocabulary::Timestamp;
use kms_proto::internal::state::v1 as pb;
use pb::reply::Reply as Variant;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message};

impl Wire for Reply {
    type Message = pb::Reply;
    message_in_message!();

    fn to_message(&self) -> pb::Reply {
        let reply = match self {
            Self::Done => Variant::Done(pb::Nothing {}),
            Self::KeyCreated { key_id } => Variant::KeyCreated(key_id.to_message()),
            Self::DeletionScheduled { deletion_date } => {
                Variant::DeletionScheduled(pb::reply::DeletionScheduled {
                    deletion_date: deletion_date.to_field(),
                })
            }
            Self::RecordAccepted(outcome) => Variant::RecordAccepted(outcome.to_message()),
            Self::AcknowledgementRecorded { settled } => {
                Variant::AcknowledgementNoted(pb::reply::AcknowledgementNoted { settled: *settled })
            }
            Self::SharedChanged(stamp) => Variant::SharedChanged(stamp.to_message()),
            Self::Pulsed { log_time } => Variant::Pulsed(pb::reply::Pulsed {
                log_time: log_time.to_field(),
            }),
            Self::KeyMaterialImported { material_id } => {
                Variant::KeyMaterialImported(pb::reply::KeyMaterialImported {
                    material_id: material_id.to_field(),
                })
            }
            Self::KeyMaterialDeleted { material_id } => {
                Variant::KeyMaterialDeleted(pb::reply::KeyMaterialDeleted {
                    material_id: material_id.to_field(),
                })
            }
            Self::KeyStoreCreated { id } => Variant::KeyStoreCreated(id.to_message()),
            Self::GrantCreated { id } => Variant::GrantCreated(id.to_message()),
            Self::GrantAccepted(outcome) => Variant::GrantAccepted(outcome.to_message()),
            Self::AccessKeyCreated { id } => Variant::AccessKeyCreated(id.to_string()),
            Self::IdentityAccepted(outcome) => Variant::IdentityAccepted(outcome.to_message()),
            Self::Council(answer) => Variant::Council(answer.to_message()),
        };
        pb::Reply { reply: Some(reply) }
    }

    fn from_message(message: pb::Reply, name: &'static str) -> Result<Self, DecodeError> {
        Ok(match message.reply.ok_or(DecodeError::Missing("reply"))? {
            Variant::Done(_) => Self::Done,
            Variant::KeyCreated(key_id) => Self::KeyCreated {
                key_id: Wire::from_message(key_id, name)?,
            },
            Variant::DeletionScheduled(scheduled) => Self::DeletionScheduled {
                deletion_date: scheduled.deletion_date.map(Timestamp),
            },
            Variant::RecordAccepted(outcome) => Self::RecordAccepted(Wire::from_message(outcome, name)?),
            Variant::AcknowledgementNoted(noted) => Self::AcknowledgementRecorded {
                settled: noted.settled,
            },
            Variant::SharedChanged(stamp) => Self::SharedChanged(Wire::from_message(stamp, name)?),
            Variant::Pulsed(pulsed) => Self::Pulsed {
                log_time: Timestamp(pulsed.log_time),
            },
            Variant::KeyMaterialImported(imported) => Self::KeyMaterialImported {
                material_id: Field::from_field(imported.material_id, name)?,
            },
            Variant::KeyStoreCreated(id) => Self::KeyStoreCreated {
                id: Field::from_field(id, name)?,
            },
            Variant::GrantCreated(id) => Self::GrantCreated {
                id: Wire::from_message(id, "grant")?,
            },
            Variant::GrantAccepted(outcome) => Self::GrantAccepted(Wire::from_message(outcome, name)?),
            Variant::AccessKeyCreated(id) => Self::AccessKeyCreated {
                id: Field::from_field(id, name)?,
            },
            Variant::IdentityAccepted(outcome) => Self::IdentityAccepted(Wire::from_message(outcome, name)?),
            Variant::Council(answer) => Self::Council(Wire::from_message(answer, name)?),
            Variant::KeyMaterialDeleted(deleted) => Self::KeyMaterialDeleted {
                material_id: Field::from_field(deleted.material_id, name)?,
            },
        })
    }
}
