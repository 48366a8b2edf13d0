//! The encoding of shipments and receipts about identities. They use the same protobuf messages as those
//! about keys, with the key fields left unset.

use kms_domain::every_home_row;
use kms_domain::messages::{AnyReceipt, AnyShipment};
use kms_domain::model::identity::IdentityId;
use kms_domain::model::multi_region::{
    AccessKeyRecord, AccountRecord, IdentityOutcome, IdentityReceipt, IdentityRecord, IdentityShipment,
    RecordId,
};
use kms_domain::vocabulary::Timestamp;
use kms_proto::internal::state::v1 as pb;
use pb::access_key_record::Secret;
use pb::identity_id::Id;
use pb::identity_outcome::Outcome;
use pb::identity_record::Record;
use pb::material_in_record::Material;
use pb::shipment::Body;

use super::DecodeError;
use super::multi_region::CarriedMaterial;
use super::wire::{Field, Wire, message_in_message, messages};

impl<M: CarriedMaterial> Wire for AnyShipment<M> {
    type Message = pb::Shipment;
    message_in_message!();

    fn to_message(&self) -> pb::Shipment {
        match self {
            Self::Key(shipment) => shipment.to_message(),
            Self::Identity(shipment) => shipment.to_message(),
            Self::Grant(shipment) => pb::Shipment {
                body: Some(Body::Grant(shipment.to_message())),
                ..pb::Shipment::default()
            },
        }
    }

    fn from_message(message: pb::Shipment, name: &'static str) -> Result<Self, DecodeError> {
        let has_other_fields =
            !(message.from.is_empty() && message.from_incarnation.is_empty() && message.to.is_empty())
                || message.key.is_some()
                || message.lost_home.is_some();
        Ok(match message.body {
            Some(Body::Grant(_)) if has_other_fields => return Err(DecodeError::NotCanonical),
            Some(Body::Identity(_)) => Self::Identity(Wire::from_message(message, name)?),
            Some(Body::Grant(shipment)) => Self::Grant(Wire::from_message(shipment, name)?),
            _ => Self::Key(Wire::from_message(message, name)?),
        })
    }
}

impl<M: CarriedMaterial> Wire for IdentityShipment<M> {
    type Message = pb::Shipment;
    message_in_message!();

    fn to_message(&self) -> pb::Shipment {
        pb::Shipment {
            from: self.from.to_field(),
            from_incarnation: self.from_incarnation.to_field(),
            to: self.to.to_field(),
            key: None,
            body: Some(Body::Identity(self.record.to_message())),
            lost_home: self.lost_home.to_field(),
        }
    }

    fn from_message(message: pb::Shipment, name: &'static str) -> Result<Self, DecodeError> {
        let (None, Some(Body::Identity(record))) = (message.key, message.body) else {
            return Err(DecodeError::Missing("identity of a shipment"));
        };
        Ok(Self {
            from: Field::from_field(message.from, "region")?,
            from_incarnation: Field::from_field(message.from_incarnation, "incarnation")?,
            to: Field::from_field(message.to, "region")?,
            lost_home: Field::from_field(message.lost_home, "region")?,
            record: Wire::from_message(record, name)?,
        })
    }
}

macro_rules! home_rows {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $label:literal in $rows:ident;)+) => {
        impl Wire for IdentityId {
            type Message = pb::IdentityId;
            message_in_message!();

            fn to_message(&self) -> pb::IdentityId {
                let id = match self {
                    $(Self::$kind(id) => Id::$kind(id.to_message()),)+
                };
                pb::IdentityId { id: Some(id) }
            }

            fn from_message(message: pb::IdentityId, name: &'static str) -> Result<Self, DecodeError> {
                Ok(match message.id.ok_or(DecodeError::Missing(name))? {
                    $(Id::$kind(id) => Self::$kind(Wire::from_message(id, name)?),)+
                })
            }
        }

        impl<M: CarriedMaterial> Wire for IdentityRecord<M> {
            type Message = pb::IdentityRecord;
            message_in_message!();

            fn to_message(&self) -> pb::IdentityRecord {
                let record = match self {
                    $(Self::$kind(record) => Record::$kind(record.to_message()),)+
                };
                pb::IdentityRecord { record: Some(record) }
            }

            fn from_message(message: pb::IdentityRecord, name: &'static str) -> Result<Self, DecodeError> {
                let record = message.record.ok_or(DecodeError::Missing("identity's record"))?;
                Ok(match record {
                    $(Record::$kind(record) => Self::$kind(Wire::from_message(record, name)?),)+
                })
            }
        }
    };
}

every_home_row!(home_rows);

messages! {
    AccountRecord => AccountRecord { id, name, status, creation_date, revision, deactivations, opts_out_of_protection, former_homes, disputed_by };
}

impl<M: CarriedMaterial> Wire for AccessKeyRecord<M> {
    type Message = pb::AccessKeyRecord;
    message_in_message!();

    fn to_message(&self) -> pb::AccessKeyRecord {
        let secret = self.secret.as_ref().map(|secret| match secret.to_carried() {
            Material::Wrapped(wrapped) => Secret::Wrapped(wrapped),
            Material::Sealed(sealed) => Secret::Sealed(sealed),
        });
        pb::AccessKeyRecord {
            id: self.id.to_field(),
            principal: self.principal.to_field(),
            status: self.status.to_field(),
            creation_date: self.creation_date.to_field(),
            revision: self.revision,
            secret,
            user: self.user.to_field(),
            creator: self.creator.to_field(),
            deactivations: self.deactivations.to_field(),
            disputed_by: self.disputed_by.to_field(),
        }
    }

    fn from_message(message: pb::AccessKeyRecord, name: &'static str) -> Result<Self, DecodeError> {
        let secret = message.secret.map(|secret| match secret {
            Secret::Wrapped(wrapped) => Material::Wrapped(wrapped),
            Secret::Sealed(sealed) => Material::Sealed(sealed),
        });
        Ok(Self {
            id: Field::from_field(message.id, name)?,
            principal: Field::from_field(message.principal, name)?,
            status: Field::from_field(message.status, name)?,
            creation_date: Timestamp(message.creation_date),
            revision: message.revision,
            secret: secret.map(M::from_carried).transpose()?,
            user: Field::from_field(message.user, name)?,
            creator: Field::from_field(message.creator, name)?,
            deactivations: Field::from_field(message.deactivations, name)?,
            disputed_by: Field::from_field(message.disputed_by, name)?,
        })
    }
}

impl Wire for AnyReceipt {
    type Message = pb::Receipt;
    message_in_message!();

    fn to_message(&self) -> pb::Receipt {
        match self {
            Self::Key(receipt) => receipt.to_message(),
            Self::Identity(receipt) => receipt.to_message(),
            Self::Grant(receipt) => pb::Receipt {
                grant: Some(receipt.to_message()),
                ..pb::Receipt::default()
            },
        }
    }

    fn from_message(mut message: pb::Receipt, name: &'static str) -> Result<Self, DecodeError> {
        if let Some(receipt) = message.grant.take() {
            if message != pb::Receipt::default() {
                return Err(DecodeError::NotCanonical);
            }
            return Ok(Self::Grant(Wire::from_message(receipt, name)?));
        }
        Ok(match message.identity {
            Some(_) => Self::Identity(Wire::from_message(message, name)?),
            None => Self::Key(Wire::from_message(message, name)?),
        })
    }
}

impl Wire for IdentityReceipt {
    type Message = pb::Receipt;
    message_in_message!();

    fn to_message(&self) -> pb::Receipt {
        pb::Receipt {
            from: self.from.to_field(),
            incarnation: self.from_incarnation.to_field(),
            identity: Some(pb::IdentityReceipt {
                id: self.id.to_field(),
                revision: self.revision,
                outcome: self.outcome.to_field(),
            }),
            ..pb::Receipt::default()
        }
    }

    fn from_message(message: pb::Receipt, _: &'static str) -> Result<Self, DecodeError> {
        let has_key_fields = message.key.is_some()
            || message.stamp.is_some()
            || message.outcome.is_some()
            || message.returned.is_some()
            || message.grant.is_some()
            || message.complete
            || !message.cancelled.is_empty()
            || !message.materials_held.is_empty();
        let identity = match message.identity {
            Some(identity) if !has_key_fields => identity,
            _ => return Err(DecodeError::Missing("identity of a receipt")),
        };
        Ok(Self {
            from: Field::from_field(message.from, "region")?,
            from_incarnation: Field::from_field(message.incarnation, "incarnation")?,
            id: Field::from_field(identity.id, "identity of a receipt")?,
            revision: identity.revision,
            outcome: Field::from_field(identity.outcome, "outcome of a receipt")?,
        })
    }
}

impl Wire for IdentityOutcome {
    type Message = pb::IdentityOutcome;
    message_in_message!();

    fn to_message(&self) -> pb::IdentityOutcome {
        let outcome = match self {
            Self::Adopted { revision } => Outcome::AdoptedRevision(*revision),
            Self::Stale { revision } => Outcome::StaleRevision(*revision),
            Self::Refused { reason } => Outcome::RefusedReason(reason.clone()),
        };
        pb::IdentityOutcome {
            outcome: Some(outcome),
        }
    }

    fn from_message(message: pb::IdentityOutcome, _: &'static str) -> Result<Self, DecodeError> {
        Ok(match message.outcome.ok_or(DecodeError::Missing("outcome"))? {
            Outcome::AdoptedRevision(revision) => Self::Adopted { revision },
            Outcome::StaleRevision(revision) => Self::Stale { revision },
            Outcome::RefusedReason(reason) => Self::Refused { reason },
        })
    }
}

/// Encodes the subject of an outbox entry as its two message fields, of which exactly one is set. For grants, that
/// is their key.
pub(super) fn record_to_messages(record: &RecordId) -> (Option<pb::KeyName>, Option<pb::IdentityId>) {
    match record {
        RecordId::Key(key)
        | RecordId::EndedGrants(key, _)
        | RecordId::Grant(key, _)
        | RecordId::RemainingGrants(key, _) => (Some(key.to_message()), None),
        RecordId::Identity(id) => (None, Some(id.to_message())),
    }
}

/// The inverse of [`record_to_messages`].
pub(super) fn record_from_messages(
    key: Option<pb::KeyName>,
    identity: Option<pb::IdentityId>,
) -> Result<RecordId, DecodeError> {
    match (key, identity) {
        (Some(key), None) => Ok(RecordId::Key(Wire::from_message(key, "key of an outbox row")?)),
        (None, Some(id)) => Ok(RecordId::Identity(Wire::from_message(
            id,
            "identity of an outbox row",
        )?)),
        _ => Err(DecodeError::Missing("key or identity of an outbox row")),
    }
}
