//! The short way back for the owner of a protected key that has not changed since the failover.
//!
//! A successor does not know the incarnation of the lost primary's copy, and normally learns it from that copy's claim.
//! A claim also delivers whatever else the successor lacks. Most keys have nothing of the kind, so the owner follows the
//! successor's record at once, and reports its incarnation in the receipt. That takes one exchange instead of three, and
//! no material is sent again.
//!
//! Such a copy no longer claims. It therefore repeats its incarnation in every receipt, until a record names it.

use crate::feature_level::REJOINING_LEVEL;
use crate::model::key::Key;
use crate::model::multi_region::{AcceptOutcome, MultiRegion, Receipt, Role, Shipment, ShipmentBody};
use crate::multi_region::keys::materials::record_materials_held;
use crate::multi_region::keys::receipts::record_holding;
use crate::multi_region::keys::shared_change::shared_change;
use crate::state::CopyStatus;
use crate::vocabulary::{Incarnation, KeyOrigin, RegionName};
use crate::{Changes, Proposal, State};

impl State {
    /// Whether an orphan can expect to rejoin without a claim, because every other copy has its last record.
    pub fn can_rejoin_unchanged(&self, key: &Key) -> bool {
        lost_primary(self, key).is_some_and(|copy| {
            let stamp = Some(copy.stamp());
            let mut replicas = copy.replicas.iter();
            !copy.replicas.is_empty()
                && replicas.all(|(site, replica)| replica.acknowledged == stamp && takes_part(self, site))
        })
    }
}

/// Whether this site and `peer` both have the feature level.
fn takes_part(state: &State, peer: &RegionName) -> bool {
    state.has_level(REJOINING_LEVEL) && state.exchange(peer).is_some()
}

/// The copy of this site's own protected key. Imported material is left out, because its copies merge more than a record.
fn own_copy<'a>(state: &State, key: &'a Key) -> Option<&'a MultiRegion> {
    let is_own = key.owner() == Some(&state.region()?.name) && key.origin == KeyOrigin::AwsKms;
    key.multi_region.as_deref().filter(|_| is_own)
}

/// That copy, if it was the primary when a majority declared this site lost, and had nothing in progress.
fn lost_primary<'a>(state: &State, key: &'a Key) -> Option<&'a MultiRegion> {
    own_copy(state, key).filter(|copy| {
        let was_idle = copy.handover.is_none() && copy.abandoned.is_empty() && key.rotation.pending.is_none();
        let is_split = state.is_break_glass() || copy.break_glass_digest.is_some();

        copy.role == Role::Primary
            && state.copy_status(copy) == CopyStatus::PrimaryLost
            && was_idle
            && !is_split
            && !key.was_destroyed()
            && state.check_fence().is_ok()
    })
}

/// Returns a successor's record as it would be after this copy's claim, if that claim could tell the successor nothing
/// but the incarnation. The ordinary rules then decide about the record.
pub(crate) fn addressed_to_unchanged_copy<M: Clone>(
    state: &State,
    shipment: &Shipment<M>,
) -> Option<Shipment<M>> {
    let ShipmentBody::Record {
        record,
        replica_incarnation: Incarnation::UNKNOWN,
        known_materials,
        creation: None,
        ..
    } = &shipment.body
    else {
        return None;
    };
    let copy = lost_primary(state, state.key(&shipment.key)?)?;

    let epoch = &record.stamp.epoch;
    let is_from_primary =
        epoch.region == shipment.from && state.ended_by(epoch).is_none() && record.handover.is_none();
    let is_unchanged = record.takeovers.iter().any(|known| known.stamp == copy.stamp());
    let has_same_materials = state.materials_of(shipment.key, 0).count() == known_materials.len()
        && state.materials_of(shipment.key, 0).all(|held| {
            let mut listed = known_materials.iter();
            listed.any(|known| known.material_id == held.material_id)
        });
    if !(is_from_primary && is_unchanged && has_same_materials && takes_part(state, &shipment.from)) {
        return None;
    }

    let mut addressed = shipment.clone();
    if let ShipmentBody::Record {
        record,
        replica_incarnation,
        ..
    } = &mut addressed.body
    {
        *replica_incarnation = copy.incarnation;
        *record.replicas.get_mut(&shipment.to)? = copy.incarnation;
    }
    Some(addressed)
}

/// Adds the incarnation and the materials of a copy that has rejoined to its receipt for a record that names neither.
pub(crate) fn report_rejoining<M>(state: &State, shipment: &Shipment<M>, receipt: &mut Receipt) {
    let ShipmentBody::Record {
        replica_incarnation: Incarnation::UNKNOWN,
        known_materials,
        ..
    } = &shipment.body
    else {
        return;
    };
    let Some(copy) = state.key(&shipment.key).and_then(|key| own_copy(state, key)) else {
        return;
    };
    let follows_sender = state.copy_status(copy) == CopyStatus::Replica && copy.epoch.region == shipment.from;
    if !follows_sender || !takes_part(state, &shipment.from) {
        return;
    }

    let listed = known_materials.iter().map(|known| known.material_id);
    receipt.rejoined = Some(copy.incarnation);
    receipt.complete = !copy.creating;
    receipt.materials_held = listed
        .filter(|id| state.material(&shipment.key, id).is_some())
        .collect();
}

/// Returns this site's primary with the incarnation that its owner has reported, unless it knows one already.
pub(crate) fn rejoined_key(state: &State, receipt: &Receipt) -> Option<Key> {
    let (incarnation, stamp) = receipt.rejoined.zip(receipt.stamp.as_ref())?;
    let held = state.key(&receipt.key)?;
    let copy = held.multi_region.as_deref()?;

    // A receipt from before the last failover may be about an earlier copy.
    let is_recent = copy.takeovers.last().is_some_and(|known| known.stamp < *stamp);
    let is_awaited = copy.replicas.get(&receipt.from)?.incarnation == Incarnation::UNKNOWN;
    let is_valid = ![Incarnation::UNKNOWN, Incarnation::ALL, Incarnation::NONE].contains(&incarnation);
    if !(is_recent && is_awaited && is_valid && state.has_role(held) && held.owner() == Some(&receipt.from)) {
        return None;
    }

    let mut key = Key::clone(held);
    let replicas = &mut key.multi_region.as_mut()?.replicas;
    replicas.get_mut(&receipt.from)?.incarnation = incarnation;
    Some(key)
}

/// Writes the result of [`rejoined_key`].
pub(crate) fn apply_rejoining(
    state: &State,
    proposal: &Proposal,
    receipt: &Receipt,
    key: Key,
    changes: &mut Changes,
) {
    let Some(copy) = key.multi_region.as_deref() else {
        return;
    };
    let stamp = copy.stamp();
    let is_current = receipt.stamp.as_ref() == Some(&stamp)
        && matches!(&receipt.outcome, AcceptOutcome::Adopted { stamp: adopted } if *adopted == stamp)
        && receipt.returned.is_none()
        && receipt.cancelled.is_empty();

    // The owner's copy has the record with its incarnation already. Only further copies would need a new revision.
    if is_current && copy.replicas.len() == 1 {
        record_holding(state, proposal, receipt, Some(&stamp), true, &key, changes);
    } else {
        record_materials_held(state, receipt, changes);
        shared_change(state, changes, key);
    }
}
