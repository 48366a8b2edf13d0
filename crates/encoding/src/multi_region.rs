//! The encoding of shipments and receipts about keys.

use std::sync::Arc;

use kms_domain::model::key::{ImportTerm, WrappedMaterial};
use kms_domain::model::multi_region::{
    AcceptOutcome, HandoverProof, KnownMaterial, Link, Linked, MaterialInRecord, Possession, Receipt,
    ReplicaCreation, SharedDisable, SharedImport, SharedRecord, Shipment, ShipmentBody,
};
use kms_domain::model::recovery::{Abandonment, Claim, RolledBackChanges, RotationSetting, Takeover};
use kms_domain::vocabulary::{Incarnation, RegionName, Timestamp};
use kms_proto::internal::state::v1 as pb;
use pb::accept_outcome::Outcome;
use pb::material_in_record::{Imported, Material};
use pb::shipment::Body;

use super::DecodeError;
use super::wire::{Field, Wire, message_in_message, messages};

messages! {
    SharedRecord => SharedRecord {
        stamp, spec, usage, origin, creation_date, current_material, rotation_automatic, rotation_period_days,
        rotation_next_date, on_demand_count, pending, replicas, handover, current_rotation_date, current_rotation_kind,
        primary_incarnation, import, excluded, lost_home, lost_copies, abandoned, linked, kmip, is_adopted,
        history,
    } renamed { takeovers => taken };
    Link => Link { in_force, aliases, enabled, has_disabled, disables, is_disable_pending, owner, last_grant, former_primaries, scheduled_by, cancelled };
    SharedDisable => SharedDisable { region, at };
    Linked => Linked { policy, tags, aliases, enabled, disables, protected };
    Takeover => Taken { stamp, rotation, on_demand_count };
    RotationSetting => RotationSetting { automatic, period_days };
    RolledBackChanges => AsideRow {
        key, since, rotation, on_demand_rotations, replicas, moved_to, imported, settings, has_late_grants,
    };
    SharedImport => SharedImport { pending, materials, terms };
    ImportTerm => ImportTerm { material_id, author, number, until, is_superseded };
    ReplicaCreation => ReplicaCreation { principal, description, policy, tags, disabled };
    HandoverProof => HandoverProof { from, to, signature };
    Claim => Claim { resolution, incarnation, stamp, materials, proofs, takes_role, replicas, possession, unconfirmed };
    Abandonment => Abandonment { incarnation, stamp, proofs, materials, disables };
    Possession => Possession { material_id, tag };
    KnownMaterial => KnownMaterial { material_id, rotation_date, rotation_kind };
}

/// The form of the key material in a shipment: wrapped within a region, and HPKE-encrypted between regions. A
/// message with the wrong form fails to decode.
pub(super) trait CarriedMaterial: Sized {
    fn to_carried(&self) -> Material;

    fn from_carried(material: Material) -> Result<Self, DecodeError>;
}

impl CarriedMaterial for WrappedMaterial {
    fn to_carried(&self) -> Material {
        Material::Wrapped(self.to_message())
    }

    fn from_carried(material: Material) -> Result<Self, DecodeError> {
        match material {
            Material::Wrapped(wrapped) => Self::from_message(wrapped, "wrapped material"),
            Material::Sealed(_) => Err(DecodeError::Missing("wrapped material")),
        }
    }
}

impl CarriedMaterial for Arc<[u8]> {
    fn to_carried(&self) -> Material {
        Material::Sealed(self.to_vec())
    }

    fn from_carried(material: Material) -> Result<Self, DecodeError> {
        match material {
            Material::Sealed(sealed) => Ok(Self::from(sealed)),
            Material::Wrapped(_) => Err(DecodeError::Missing("sealed material")),
        }
    }
}

impl<M: CarriedMaterial> Wire for Shipment<M> {
    type Message = pb::Shipment;
    message_in_message!();

    fn to_message(&self) -> pb::Shipment {
        let body = match &self.body {
            ShipmentBody::Record {
                record,
                replica_incarnation,
                materials,
                complete,
                known_materials,
                possession,
                creation,
                proofs,
            } => Body::Record(pb::ShippedRecord {
                record: record.to_field(),
                replica_incarnation: replica_incarnation.to_field(),
                materials: materials.to_field(),
                complete: *complete,
                known_materials: known_materials.to_field(),
                possession: possession.to_field(),
                creation: creation.to_field(),
                proofs: proofs.to_field(),
            }),
            ShipmentBody::ReplicaGone { incarnation } => Body::ReplicaGone(gone(incarnation)),
            ShipmentBody::MaterialsImported {
                incarnation,
                revision,
                materials,
                terms,
            } => Body::MaterialsImported(pb::MaterialsImported {
                incarnation: incarnation.to_field(),
                revision: *revision,
                materials: materials.to_field(),
                terms: terms.to_field(),
            }),
            ShipmentBody::Claim(claim) => Body::Claim(claim.to_message()),
            ShipmentBody::Abandoned(notice) => Body::Abandoned(notice.to_message()),
        };
        pb::Shipment {
            from: self.from.to_field(),
            from_incarnation: self.from_incarnation.to_field(),
            to: self.to.to_field(),
            key: self.key.to_field(),
            body: Some(body),
            lost_home: None,
        }
    }

    fn from_message(message: pb::Shipment, name: &'static str) -> Result<Self, DecodeError> {
        let body = match message.body.ok_or(DecodeError::Missing("body of a shipment"))? {
            Body::Record(shipped) => ShipmentBody::Record {
                record: Field::from_field(shipped.record, "shared record")?,
                replica_incarnation: Field::from_field(shipped.replica_incarnation, "incarnation")?,
                materials: Field::from_field(shipped.materials, "material")?,
                complete: shipped.complete,
                known_materials: Field::from_field(shipped.known_materials, "known material")?,
                possession: Field::from_field(shipped.possession, "possession")?,
                creation: Field::from_field(shipped.creation, name)?,
                proofs: Field::from_field(shipped.proofs, "proof")?,
            },
            Body::ReplicaGone(gone) => ShipmentBody::ReplicaGone {
                incarnation: Field::from_field(gone.incarnation, "incarnation")?,
            },
            Body::MaterialsImported(imported) => ShipmentBody::MaterialsImported {
                incarnation: Field::from_field(imported.incarnation, "incarnation")?,
                revision: imported.revision,
                materials: Field::from_field(imported.materials, "imported material")?,
                terms: Field::from_field(imported.terms, "term of an import")?,
            },
            Body::Claim(claim) => ShipmentBody::Claim(Box::new(Wire::from_message(claim, name)?)),
            Body::Abandoned(notice) => ShipmentBody::Abandoned(Box::new(Wire::from_message(notice, name)?)),
            Body::Identity(_) | Body::Grant(_) => return Err(DecodeError::Missing("record of a key")),
        };
        Ok(Self {
            from: Field::from_field(message.from, "region")?,
            from_incarnation: Field::from_field(message.from_incarnation, "incarnation")?,
            to: Field::from_field(message.to, "region")?,
            key: Field::from_field(message.key, "key of a shipment")?,
            body,
        })
    }
}

impl<M: CarriedMaterial> Wire for MaterialInRecord<M> {
    type Message = pb::MaterialInRecord;
    message_in_message!();

    fn to_message(&self) -> pb::MaterialInRecord {
        pb::MaterialInRecord {
            material_id: self.material_id.to_field(),
            rotation_date: self.rotation_date.to_field(),
            rotation_kind: self.rotation_kind.to_field(),
            material: Some(self.material.to_carried()),
            imported: self.imported.as_ref().map(|bytes| match bytes.to_carried() {
                Material::Wrapped(wrapped) => Imported::WrappedImport(wrapped),
                Material::Sealed(sealed) => Imported::SealedImport(sealed),
            }),
        }
    }

    fn from_message(message: pb::MaterialInRecord, name: &'static str) -> Result<Self, DecodeError> {
        let material = message.material.ok_or(DecodeError::Missing("material"))?;
        let imported = message.imported.map(|bytes| match bytes {
            Imported::WrappedImport(wrapped) => Material::Wrapped(wrapped),
            Imported::SealedImport(sealed) => Material::Sealed(sealed),
        });

        Ok(Self {
            material_id: Field::from_field(message.material_id, name)?,
            rotation_date: message.rotation_date.map(Timestamp),
            rotation_kind: Field::from_field(message.rotation_kind, name)?,
            material: M::from_carried(material)?,
            imported: imported.map(M::from_carried).transpose()?,
        })
    }
}

impl Wire for (RegionName, Incarnation) {
    type Message = pb::ReplicaLife;
    message_in_message!();

    fn to_message(&self) -> pb::ReplicaLife {
        let (region, incarnation) = self;
        pb::ReplicaLife {
            region: region.to_field(),
            incarnation: incarnation.to_field(),
        }
    }

    fn from_message(message: pb::ReplicaLife, name: &'static str) -> Result<Self, DecodeError> {
        let region = Field::from_field(message.region, name)?;
        Ok((region, Field::from_field(message.incarnation, name)?))
    }
}

impl Wire for (RegionName, ReplicaCreation) {
    type Message = pb::AskedReplica;
    message_in_message!();

    fn to_message(&self) -> pb::AskedReplica {
        let (region, creation) = self;
        pb::AskedReplica {
            region: region.to_field(),
            creation: creation.to_field(),
        }
    }

    fn from_message(message: pb::AskedReplica, name: &'static str) -> Result<Self, DecodeError> {
        let region = Field::from_field(message.region, name)?;
        Ok((region, Field::from_field(message.creation, name)?))
    }
}

impl Wire for Receipt {
    type Message = pb::Receipt;
    message_in_message!();

    fn to_message(&self) -> pb::Receipt {
        pb::Receipt {
            from: self.from.to_field(),
            key: self.key.to_field(),
            stamp: self.stamp.to_field(),
            incarnation: self.incarnation.to_field(),
            materials_held: self.materials_held.to_field(),
            outcome: self.outcome.to_field(),
            complete: self.complete,
            identity: None,
            grant: None,
            returned: self.returned.to_field(),
            cancelled: self.cancelled.to_field(),
            rejoined: self.rejoined.to_field(),
        }
    }

    fn from_message(message: pb::Receipt, name: &'static str) -> Result<Self, DecodeError> {
        if message.identity.is_some() || message.grant.is_some() {
            return Err(DecodeError::Missing("key of a receipt"));
        }
        Ok(Self {
            from: Field::from_field(message.from, "region")?,
            key: Field::from_field(message.key, "key of a receipt")?,
            stamp: Field::from_field(message.stamp, name)?,
            incarnation: Field::from_field(message.incarnation, "incarnation")?,
            materials_held: Field::from_field(message.materials_held, name)?,
            outcome: Field::from_field(message.outcome, "outcome of a receipt")?,
            complete: message.complete,
            returned: Field::from_field(message.returned, name)?,
            cancelled: Field::from_field(message.cancelled, name)?,
            rejoined: Field::from_field(message.rejoined, "incarnation")?,
        })
    }
}

impl Wire for AcceptOutcome {
    type Message = pb::AcceptOutcome;
    message_in_message!();

    fn to_message(&self) -> pb::AcceptOutcome {
        let outcome = match self {
            Self::Adopted { stamp } => Outcome::Adopted(stamp.to_message()),
            Self::Stale { stamp } => Outcome::Stale(stamp.to_message()),
            Self::Gone { incarnation } => Outcome::Gone(gone(incarnation)),
            Self::GoneRecorded => Outcome::GoneNoted(pb::Nothing {}),
            Self::NotPrimary { primary } => Outcome::NotPrimary(pb::accept_outcome::NotPrimary {
                primary: primary.to_field(),
            }),
            Self::Refused { reason } => Outcome::Refused(pb::accept_outcome::Refused {
                reason: reason.clone(),
            }),
            Self::HandoverDeclined {
                epoch_counter,
                reason,
            } => Outcome::HandoverDeclined(pb::accept_outcome::HandoverDeclined {
                epoch_counter: *epoch_counter,
                reason: reason.clone(),
            }),
            Self::ImportsRecorded { revision } => {
                Outcome::ImportsNoted(pb::accept_outcome::ImportsNoted { revision: *revision })
            }
            Self::MaterialsWanted { incarnation } => {
                Outcome::MaterialsWanted(pb::accept_outcome::MaterialsWanted {
                    incarnation: incarnation.to_field(),
                })
            }
            Self::Yielded {
                resolution,
                incarnation,
                signature,
            } => Outcome::Yielded(pb::accept_outcome::Yielded {
                resolution: *resolution,
                incarnation: incarnation.to_field(),
                signature: signature.to_field(),
            }),
        };
        pb::AcceptOutcome {
            outcome: Some(outcome),
        }
    }

    fn from_message(message: pb::AcceptOutcome, name: &'static str) -> Result<Self, DecodeError> {
        Ok(match message.outcome.ok_or(DecodeError::Missing("outcome"))? {
            Outcome::Adopted(stamp) => Self::Adopted {
                stamp: Wire::from_message(stamp, name)?,
            },
            Outcome::Stale(stamp) => Self::Stale {
                stamp: Wire::from_message(stamp, name)?,
            },
            Outcome::Gone(gone) => Self::Gone {
                incarnation: Field::from_field(gone.incarnation, "incarnation")?,
            },
            Outcome::GoneNoted(_) => Self::GoneRecorded,
            Outcome::NotPrimary(other) => Self::NotPrimary {
                primary: Field::from_field(other.primary, "region")?,
            },
            Outcome::Refused(refused) => Self::Refused {
                reason: refused.reason,
            },
            Outcome::HandoverDeclined(declined) => Self::HandoverDeclined {
                epoch_counter: declined.epoch_counter,
                reason: declined.reason,
            },
            Outcome::ImportsNoted(noted) => Self::ImportsRecorded {
                revision: noted.revision,
            },
            Outcome::MaterialsWanted(wanted) => Self::MaterialsWanted {
                incarnation: Field::from_field(wanted.incarnation, "incarnation")?,
            },
            Outcome::Yielded(yielded) => Self::Yielded {
                resolution: yielded.resolution,
                incarnation: Field::from_field(yielded.incarnation, "incarnation")?,
                signature: Field::from_field(yielded.signature, "signature")?,
            },
        })
    }
}

fn gone(incarnation: &Incarnation) -> pb::ReplicaGone {
    pb::ReplicaGone {
        incarnation: incarnation.to_field(),
    }
}
