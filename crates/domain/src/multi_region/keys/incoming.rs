//! Checks the addresses and the form of a key's record from another region.

use super::epoch_chain::is_one_step;
use crate::State;
use crate::limits::{
    HANDOVER_PROOFS_MAX, IMPORT_TERMS_PER_KEY_MAX, IMPORTED_MATERIALS_PER_KEY_MAX,
    MATERIALS_PER_SHIPMENT_MAX, REPLICAS_PER_KEY_MAX,
};
use crate::model::key::KeyName;
use crate::model::multi_region::{
    AcceptOutcome, HandoverProof, KnownMaterial, ReplicaCreation, SharedRecord, Shipment, ShipmentBody,
};
use crate::model::protocol_text::bounded_reason;
use crate::model::recovery::rolled_back::TAKEOVERS_MAX;
use crate::model::rows::Region;
use crate::multi_region::addresses::address_problem;
use crate::rules::validation::{check_description, check_policy, check_tags};
use crate::vocabulary::{Epoch, Incarnation, KeyOrigin, KeySpec, MaterialId, RegionName, Timestamp};
use std::sync::Arc;

/// A shipped record without its key materials.
pub(crate) struct RecordView<'a> {
    pub(crate) from: &'a RegionName,
    pub(crate) key: KeyName,
    pub(crate) record: &'a SharedRecord,
    pub(crate) replica_incarnation: Incarnation,
    pub(crate) creation: Option<&'a ReplicaCreation>,
    pub(crate) proofs: &'a [HandoverProof],
    pub(crate) known_materials: &'a [KnownMaterial],
    /// Whether the shipment carries a proof of possession. In apply, only verified proofs remain.
    pub(crate) has_copy: bool,
}

impl RecordView<'_> {
    /// Whether the sender is not the record's primary. An orphan forwards its lost primary's record like
    /// this.
    pub(crate) fn is_reported(&self) -> bool {
        self.record.stamp.epoch.region != *self.from
    }

    /// Whether a resolution has ended the record's epoch.
    pub(crate) fn is_of_lost_region(&self, state: &State) -> bool {
        state.ended_by(&self.record.stamp.epoch).is_some()
    }

    /// When the key rotated to a material, if the sender knows. Senders list their materials after any loss.
    pub(crate) fn rotation_date(&self, id: MaterialId) -> Option<Timestamp> {
        let mut known = self.known_materials.iter();
        known.find(|known| known.material_id == id)?.rotation_date
    }

    /// Whether the sender has an imported material, and knows that it has been current at some site.
    pub(crate) fn has_used_import(&self, id: MaterialId) -> bool {
        self.record.import.as_ref().is_some_and(|import| {
            import.materials.contains(&id) && (import.pending != Some(id) || self.rotation_date(id).is_some())
        })
    }

    /// The epoch at which the record offers the primary role to this region, if it does.
    pub(crate) fn offered_here(&self, state: &State) -> Option<&Epoch> {
        let own = &state.region()?.name;
        self.record.handover.as_ref().filter(|next| next.region == *own)
    }
}

/// Builds a refusal, with the reason truncated to the length that a receipt allows.
pub(crate) fn refused(reason: impl Into<String>) -> AcceptOutcome {
    AcceptOutcome::Refused {
        reason: bounded_reason(&reason.into()),
    }
}

/// Refuses a shipment unless it is addressed to this region and comes from the paired incarnation of a peer.
pub(crate) fn check_addresses<M>(
    state: &State,
    region: &Region,
    shipment: &Shipment<M>,
) -> Result<(), AcceptOutcome> {
    let sender = (&shipment.from, shipment.from_incarnation);
    match address_problem(state, region, sender, &shipment.to) {
        Some(problem) => Err(refused(problem)),
        None => Ok(()),
    }
}

/// Extracts a shipment's record, and runs the checks that need no state. `None` if it carries no record.
pub(crate) fn record_view<M>(shipment: &Shipment<M>) -> Result<Option<RecordView<'_>>, AcceptOutcome> {
    let ShipmentBody::Record {
        record,
        replica_incarnation,
        materials,
        creation,
        proofs,
        known_materials,
        possession,
        ..
    } = &shipment.body
    else {
        return Ok(None);
    };
    if materials.len() > MATERIALS_PER_SHIPMENT_MAX || proofs.len() > HANDOVER_PROOFS_MAX {
        return Err(refused(
            "the shipment has too many key materials or handover proofs",
        ));
    }
    let view = RecordView {
        from: &shipment.from,
        key: shipment.key,
        record,
        replica_incarnation: *replica_incarnation,
        creation: creation.as_ref(),
        proofs,
        known_materials,
        has_copy: possession.is_some(),
    };
    check_form(&view, &shipment.to)?;
    Ok(Some(view))
}

fn check_form(view: &RecordView<'_>, to: &RegionName) -> Result<(), AcceptOutcome> {
    let record = view.record;
    if record.owner().is_none() && !view.key.key_id.is_multi_region() {
        return Err(refused("the key id is not that of a multi-Region key"));
    }
    let is_ordinary = !view.key.key_id.is_multi_region()
        && matches!(record.origin, KeyOrigin::AwsKms | KeyOrigin::External);
    if record.owner().is_some() && !is_ordinary {
        return Err(refused(
            "only an ordinary key with generated or imported material can be protected",
        ));
    }

    let names_us = record.replicas.get(to) == Some(&view.replica_incarnation);
    if !names_us
        || record.replicas.contains_key(view.from) != view.is_reported()
        || record.replicas.len() > REPLICAS_PER_KEY_MAX
    {
        return Err(refused("the record's replica set is invalid"));
    }

    if let Some(next) = &record.handover {
        let step = HandoverProof {
            from: record.stamp.epoch.clone(),
            to: next.clone(),
            signature: Arc::from([]),
        };
        if !is_one_step(&step) || !record.replicas.contains_key(&next.region) {
            return Err(refused("the handover does not name a replica at the next epoch"));
        }
    }

    let exceeds_limits = record.takeovers.len() > TAKEOVERS_MAX
        || record.lost_copies.len() > REPLICAS_PER_KEY_MAX
        || record
            .history
            .as_ref()
            .is_some_and(|history| !history.is_within_limits());
    let is_replica = |name: &RegionName| record.replicas.contains_key(name);
    if exceeds_limits || !record.excluded.iter().all(is_replica) {
        return Err(refused(
            "the record's failover history, lost replicas or exclusions are invalid",
        ));
    }

    if record
        .linked
        .as_ref()
        .is_some_and(|linked| !linked.is_well_formed())
    {
        return Err(refused("the record's linked policy, tags or aliases are invalid"));
    }

    check_import_form(record)?;
    check_kmip_form(record)?;
    view.creation.map_or(Ok(()), check_creation)
}

/// Checks the record of an imported key: it must list every material that it refers to, and must not rotate
/// to generated material.
fn check_import_form(record: &SharedRecord) -> Result<(), AcceptOutcome> {
    let imported = record.origin == KeyOrigin::External;
    if imported != record.import.is_some() {
        return Err(refused(
            "the record's import data does not match the key's origin",
        ));
    }
    let Some(import) = &record.import else {
        return Ok(());
    };

    // A protected key can gain the materials of rotations that a failover has rolled back.
    let (materials_max, terms_max) = match record.owner() {
        Some(_) => (MATERIALS_PER_SHIPMENT_MAX, IMPORT_TERMS_PER_KEY_MAX),
        None => (IMPORTED_MATERIALS_PER_KEY_MAX, 0),
    };
    if import.materials.len() > materials_max || import.terms.len() > terms_max {
        return Err(refused("the record lists more key materials than a key may have"));
    }
    let is_named = |id: &MaterialId| import.materials.contains(id);
    let named = import
        .pending
        .iter()
        .chain(&record.current_material)
        .all(is_named);
    let waits_beside_current = import.pending.is_none() || import.pending != record.current_material;
    if !named || !waits_beside_current || record.rotation_automatic || record.pending.is_some() {
        return Err(refused("the record's list of imported key materials is invalid"));
    }
    Ok(())
}

/// Checks that a record is either a KMS key, or a KMIP object with a value that does not rotate.
fn check_kmip_form(record: &SharedRecord) -> Result<(), AcceptOutcome> {
    let is_object = record.kmip.is_some();
    if (record.spec == KeySpec::Kmip) != is_object || (record.origin == KeyOrigin::Kmip) != is_object {
        return Err(refused(
            "the record's KMIP data does not match the key's spec and origin",
        ));
    }
    let Some(object) = &record.kmip else {
        return Ok(());
    };
    let rotates =
        record.rotation_automatic || record.rotation_next_date.is_some() || record.pending.is_some();
    if rotates || record.linked.is_some() || record.current_material.is_none() {
        return Err(refused("a KMIP object must have one value, and cannot be linked"));
    }
    object.check_limits().map_err(|error| refused(error.to_string()))
}

/// Applies the same limits to a new replica's parameters as to those from a local caller.
fn check_creation(creation: &ReplicaCreation) -> Result<(), AcceptOutcome> {
    check_description(&creation.description)
        .and_then(|()| check_policy(&creation.policy))
        .and_then(|()| check_tags(&creation.tags))
        .map_err(|error| refused(error.to_string()))
}

/// The refusal of an epoch to which no chain of proofs leads from the known one.
pub(crate) fn refused_as_unlinked(known: &Epoch, next: &Epoch) -> AcceptOutcome {
    refused(format!(
        "no chain of handover proofs leads from epoch {} of {} to epoch {} of {}",
        known.counter, known.region, next.counter, next.region
    ))
}
