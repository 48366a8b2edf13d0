//! Prepares a shipment about a key for this region's log. The leader checks it, verifies its signatures and
//! rewraps its materials, so that apply needs no cryptography.

use crate::State;
use crate::model::history::Version;
use crate::model::key::{KeyName, WrappedMaterial};
use crate::model::multi_region::{
    AcceptOutcome, HandoverProof, MaterialInRecord, Possession, Receipt, ReplicaCreation, SharedDisable,
    SharedRecord, Shipment, ShipmentBody,
};
use crate::model::recovery::Claim;
use crate::model::rows::{PeerRegion, Region};
use crate::multi_region::keys::deletions::has_cancelled;
use crate::multi_region::keys::epoch_chain::{former_signer_of, is_implied_yield, signer_of};
use crate::multi_region::keys::examine::examine;
use crate::multi_region::keys::incoming::{check_addresses, record_view, refused};
use crate::multi_region::keys::linking::with_own_arn;
use crate::multi_region::keys::outgoing::possession_of;
use crate::multi_region::peer_crypto::{MaterialBinding, PossessionContext, Reseal};
use crate::recovery::rejoining::{addressed_to_unchanged_copy, report_rejoining};
use std::sync::Arc;

/// Verifies a shipment and rewraps its materials, for proposal as [`crate::Command::AcceptShipment`]. Returns
/// the outcome as `Err` if the shipment needs no log entry.
///
/// `peer` is the region that the transport has authenticated. Materials that are already stored here are
/// omitted. So is a proof with an invalid signature, together with all proofs before it. Acceptance is not
/// final, because apply checks the record again.
pub fn receive<R: Reseal>(
    state: &State,
    peer: &PeerRegion,
    shipment: &Shipment<R::Sealed>,
    reseal: &R,
) -> Result<Shipment<WrappedMaterial>, AcceptOutcome> {
    let Some(region) = state.region() else {
        return Err(refused("this region has not been bootstrapped"));
    };
    if shipment.from != peer.name {
        return Err(refused(format!(
            "{} sent a shipment in the name of {}",
            peer.name, shipment.from
        )));
    }
    check_addresses(state, region, shipment)?;

    let addressed = addressed_to_unchanged_copy(state, shipment);
    let shipment = addressed.as_ref().unwrap_or(shipment);

    let body = match &shipment.body {
        ShipmentBody::ReplicaGone { incarnation } => ShipmentBody::ReplicaGone {
            incarnation: *incarnation,
        },
        ShipmentBody::MaterialsImported {
            incarnation,
            revision,
            materials,
            terms,
        } => ShipmentBody::MaterialsImported {
            incarnation: *incarnation,
            revision: *revision,
            materials: materials.clone(),
            terms: terms.clone(),
        },
        ShipmentBody::Abandoned(notice) => {
            let mut notice = notice.clone();
            notice.proofs = verified_suffix(state, region, &shipment.key, &notice.proofs, reseal).to_vec();
            ShipmentBody::Abandoned(notice)
        }
        ShipmentBody::Claim(claim) => {
            // A proof of possession is bound to the claim's resolution. If this region adopted that
            // resolution only between here and apply, the proof would have been dropped and the claimant
            // would appear to have no copy.
            claim.check_resolution(state)?;
            let proofs = verified_suffix(state, region, &shipment.key, &claim.proofs, reseal);
            ShipmentBody::Claim(Box::new(Claim {
                proofs: proofs.to_vec(),
                possession: verified_possession(
                    state,
                    region,
                    peer,
                    &shipment.key,
                    &claim.possession,
                    reseal,
                ),
                ..claim.as_ref().clone()
            }))
        }
        ShipmentBody::Record {
            record,
            replica_incarnation,
            materials,
            complete,
            known_materials,
            possession,
            creation,
            proofs,
        } => {
            let mut view =
                record_view(shipment)?.ok_or_else(|| refused("the shipment contains no record"))?;
            let verified = verified_suffix(state, region, &shipment.key, proofs, reseal);
            view.proofs = verified;
            examine(state, &view)?;

            ShipmentBody::Record {
                replica_incarnation: *replica_incarnation,
                materials: rewrap_materials(state, region, peer, &shipment.key, record, materials, reseal)?,
                record: record.clone(),
                complete: *complete,
                known_materials: known_materials.clone(),
                possession: verified_possession(state, region, peer, &shipment.key, possession, reseal),
                creation: creation
                    .as_ref()
                    .map(|creation| for_this_region(state, &shipment.key, creation)),
                proofs: verified.to_vec(),
            }
        }
    };

    Ok(Shipment {
        from: shipment.from.clone(),
        from_incarnation: shipment.from_incarnation,
        to: shipment.to.clone(),
        key: shipment.key,
        body,
    })
}

/// Builds the receipt for `shipment`. `state` must include the shipment's command, or be the state that
/// `outcome` was derived from if no command was proposed. Any later state works too.
pub fn receipt<M>(state: &State, shipment: &Shipment<M>, outcome: AcceptOutcome) -> Receipt {
    let (stamp, incarnation, materials): (_, _, &[MaterialInRecord<M>]) = match &shipment.body {
        ShipmentBody::ReplicaGone { incarnation } | ShipmentBody::MaterialsImported { incarnation, .. } => {
            (None, *incarnation, &[])
        }
        ShipmentBody::Claim(claim) => (Some(claim.stamp.clone()), claim.incarnation, &[]),
        ShipmentBody::Abandoned(notice) => (Some(notice.stamp.clone()), notice.incarnation, &[]),
        ShipmentBody::Record {
            record,
            replica_incarnation,
            materials,
            ..
        } => (Some(record.stamp.clone()), *replica_incarnation, materials),
    };
    let copy = state
        .key(&shipment.key)
        .and_then(|key| key.multi_region.as_deref())
        .filter(|copy| copy.incarnation == incarnation);
    let held = |m: &&MaterialInRecord<M>| state.material(&shipment.key, &m.material_id).is_some();
    let mut receipt = Receipt {
        from: shipment.to.clone(),
        key: shipment.key,
        stamp,
        incarnation,
        materials_held: match copy {
            Some(_) => materials.iter().filter(held).map(|m| m.material_id).collect(),
            None => Vec::new(),
        },
        complete: copy.is_some_and(|copy| !copy.creating),
        returned: returned_settings(state, shipment, &outcome),
        cancelled: returned_cancellations(state, shipment),
        rejoined: None,
        outcome,
    };
    report_rejoining(state, shipment, &mut receipt);
    receipt
}

/// The settings of a copy that has followed the shipped record, and has kept edits that the record lacks.
fn returned_settings<M>(
    state: &State,
    shipment: &Shipment<M>,
    outcome: &AcceptOutcome,
) -> Option<Box<Version>> {
    let (ShipmentBody::Record { record, .. }, AcceptOutcome::Adopted { .. }) = (&shipment.body, outcome)
    else {
        return None;
    };

    let key = state.key(&shipment.key).filter(|key| key.shares_settings())?;
    let is_ahead = key.history()?.is_ahead_of(record.history.as_ref()?);
    is_ahead.then(|| Box::new(key.version()))
}

/// The cancellations of a copy that has cancelled the deletion in the shipped record.
fn returned_cancellations<M>(state: &State, shipment: &Shipment<M>) -> Vec<SharedDisable> {
    let link = state.key(&shipment.key).and_then(|key| key.link());
    match (&shipment.body, link) {
        (ShipmentBody::Record { record, .. }, Some(link)) if has_cancelled(link, record.deletion_id()) => {
            link.cancelled.clone()
        }
        _ => Vec::new(),
    }
}

/// The longest suffix of `proofs` whose signatures verify under the keys of paired regions or former members.
/// An older invalid proof matters only to a copy that is still behind it.
fn verified_suffix<'a, R: Reseal>(
    state: &State,
    region: &Region,
    key: &KeyName,
    proofs: &'a [HandoverProof],
    reseal: &R,
) -> &'a [HandoverProof] {
    let copy = state.key(key).and_then(|key| key.multi_region.as_deref());
    let verifies = |proof: &HandoverProof| {
        // The stored proofs were verified when they arrived.
        let is_stored = copy.is_some_and(|copy| copy.proofs.contains(proof));
        let has_signed = |signer| {
            is_stored || is_implied_yield(state, proof) || reseal.verify_handover(region, signer, key, proof)
        };
        signer_of(state, region, proof).is_some_and(has_signed)
            || former_signer_of(state, proof).is_some_and(has_signed)
    };
    let unverified = proofs.iter().rposition(|proof| !verifies(proof));
    &proofs[unverified.map_or(0, |position| position + 1)..]
}

/// Returns the sender's proof of possession if it verifies against this region's copy of the material.
pub(super) fn verified_possession<R: Reseal>(
    state: &State,
    region: &Region,
    peer: &PeerRegion,
    key: &KeyName,
    possession: &Option<Box<Possession>>,
    reseal: &R,
) -> Option<Box<Possession>> {
    let proof = possession.as_ref()?;
    let held = state.key(key)?;
    let context = PossessionContext {
        holder: (&peer.name, peer.incarnation),
        verifier: (&region.name, region.incarnation),
        resolution: state.generation(),
    };
    let known = possession_of(state, region, held, &proof.material_id, &context, reseal);
    known.filter(|known| known.tag == proof.tag)
}

fn rewrap_materials<R: Reseal>(
    state: &State,
    region: &Arc<Region>,
    peer: &PeerRegion,
    key: &KeyName,
    record: &SharedRecord,
    materials: &[MaterialInRecord<R::Sealed>],
    reseal: &R,
) -> Result<Vec<MaterialInRecord<WrappedMaterial>>, AcceptOutcome> {
    // Imported bytes are opened even if they are here, because they may expire before the shipment is applied.
    let takes_bytes = record.import.is_some() && record.owner() == Some(&region.name);
    let brings_bytes = |encrypted: &MaterialInRecord<R::Sealed>| takes_bytes && encrypted.imported.is_some();

    materials
        .iter()
        .filter(|encrypted| brings_bytes(encrypted) || state.material(key, &encrypted.material_id).is_none())
        .map(|encrypted| {
            let binding = MaterialBinding {
                key: *key,
                material_id: encrypted.material_id,
                spec: record.spec,
                origin: record.origin,
                epoch: record.stamp.epoch.clone(),
                shared_revision: record.stamp.shared_revision,
            };
            let material = reseal
                .open_and_wrap(region, peer, &binding, &encrypted.material)
                .map_err(|error| refused(error.0))?;

            let stored = state.material(key, &encrypted.material_id);
            let commitment = stored
                .and_then(|row| row.imported.as_ref())
                .map_or(&material, |imported| &imported.commitment);
            let imported = match &encrypted.imported {
                Some(bytes) if takes_bytes => Some(
                    reseal
                        .open_and_wrap_imported(region, peer, &binding, bytes, commitment)
                        .map_err(|error| refused(error.0))?,
                ),
                _ => None,
            };

            Ok(MaterialInRecord {
                material_id: encrypted.material_id,
                rotation_date: encrypted.rotation_date,
                rotation_kind: encrypted.rotation_kind,
                material,
                imported,
            })
        })
        .collect()
}

/// Adapts the policy of a re-created replica, which is a copy of its primary's, to this region's ARN. Such a
/// replica is requested in the name of the account's root. A policy from any other caller stays unchanged.
fn for_this_region(state: &State, key: &KeyName, creation: &ReplicaCreation) -> ReplicaCreation {
    let mut creation = creation.clone();
    if creation.principal.arn().ends_with(":root") {
        creation.policy = with_own_arn(state, key, &creation.policy);
    }
    creation
}
