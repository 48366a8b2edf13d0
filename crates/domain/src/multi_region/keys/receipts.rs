//! Applies a replica's receipt for the primary's record.
//!
//! A receipt counts only for the incarnation of the replica that it names, and only as far as the record that
//! it acknowledges is still current.

use super::deletions::merge_cancellations;
use super::materials::{holds_all, record_materials_held};
use super::protection::is_unwanted;
use super::replica_set::{abandon_replica, remove_replica, resume_as_primary};
use super::rotation::complete_rotation_if_held;
use super::shared_change::shared_change;
use crate::fault_injection::{Fault, is_injected};
use crate::feature_level::{FAILOVER_RECORDS_LEVEL, KEPT_PROOFS_LEVEL};
use crate::limits::HANDOVER_PROOFS_MAX;
use crate::model::key::Key;
use crate::model::multi_region::{AcceptOutcome, Receipt, RecordStamp, ReplicaPhase, Role};
use crate::model::protocol_text::{RetryReason, StoredReason};
use crate::model::rows::{Region, Row, RowKey};
use crate::multi_region::merging::keys::merge_returned_settings;
use crate::multi_region::outbox::push_back;
use crate::named_rules::named_rules;
use crate::rules::keys::{count_authz_change, key_after};
use crate::vocabulary::RegionName;
use crate::{Changes, Proposal, State};
use std::sync::Arc;

named_rules! {
    /// How a primary applies a replica's receipt for its record.
    pub(crate) enum ReceiptRule<'a> {
        /// This copy is not the primary, or the receipt is not from the recorded incarnation of a replica.
        /// Change nothing.
        UnknownReplica,
        /// The replica was deleted or never created. Remove it from the replica set.
        ReplicaGone,
        /// The target declined the current handover. Resume as primary, one epoch above the offered one.
        HandoverDeclined,
        /// The replica refused the current record. Retry after a back-off.
        Refused,
        /// The replica adopted a record. Record its materials and its acknowledgement, which may complete a
        /// rotation or end an exclusion. Clear the outbox row if the replica is now current. Merge any
        /// settings and cancellations that it returns.
        Adopted(&'a RecordStamp),
        /// The replica holds a newer record. Record only its materials.
        Stale,
        /// The receipt concerns an earlier record or handover, or its outcome does not apply to a record.
        /// Change nothing.
        Ignored,
    }
}

fn classify_receipt<'a>(key: &Key, receipt: &'a Receipt, is_current: bool) -> ReceiptRule<'a> {
    if !concerns_replica(key, receipt) {
        return ReceiptRule::UnknownReplica;
    }
    let handover = key
        .multi_region
        .as_deref()
        .and_then(|copy| copy.handover.as_ref());
    let is_offered = |counter: u64| {
        handover.is_some_and(|offer| offer.target == receipt.from && offer.epoch.counter == counter)
    };
    match &receipt.outcome {
        AcceptOutcome::Gone { incarnation } if *incarnation == receipt.incarnation => {
            ReceiptRule::ReplicaGone
        }
        AcceptOutcome::HandoverDeclined { epoch_counter, .. } if is_offered(*epoch_counter) => {
            ReceiptRule::HandoverDeclined
        }
        AcceptOutcome::Refused { .. } if is_current => ReceiptRule::Refused,
        AcceptOutcome::Adopted { stamp } => ReceiptRule::Adopted(stamp),
        AcceptOutcome::Stale { .. } => ReceiptRule::Stale,
        _ => ReceiptRule::Ignored,
    }
}

/// Applies the receipt for the record with this `stamp`, as its [`ReceiptRule`] prescribes.
pub(crate) fn apply_record_receipt(
    state: &State,
    region: &Region,
    proposal: &Proposal,
    receipt: &Receipt,
    stamp: &RecordStamp,
    changes: &mut Changes,
) {
    let Some(key) = state.key(&receipt.key) else {
        return;
    };
    let is_current = key.multi_region.as_deref().is_some_and(|m| m.stamp() == *stamp);
    let rule = classify_receipt(key, receipt, is_current);
    rule.mark_reached();
    match rule {
        // A restored partner may have another incarnation, which no new copy will replace.
        ReceiptRule::ReplicaGone if is_unwanted(state, key, &receipt.from) => {
            abandon_replica(state, changes, region, key, &receipt.from, proposal.time)
        }
        ReceiptRule::ReplicaGone => remove_replica(state, changes, region, key, &receipt.from, proposal.time),
        ReceiptRule::HandoverDeclined => take_back_handover(state, region, receipt, key, changes),
        ReceiptRule::Refused => {
            let reason = StoredReason::from_receipt(receipt);
            push_back(state, &receipt.from, &key.name.into(), reason, changes);
        }
        ReceiptRule::Adopted(held) => {
            record_holding(state, proposal, receipt, Some(held), is_current, key, changes);
            merge_receipt(state, receipt, changes);
            merge_cancellations(state, receipt, changes);
        }
        ReceiptRule::Stale => record_holding(state, proposal, receipt, None, is_current, key, changes),
        ReceiptRule::UnknownReplica | ReceiptRule::Ignored => {}
    }
}

/// Merges the settings in a receipt. If that fails, the record stays in the outbox, where status reports it.
fn merge_receipt(state: &State, receipt: &Receipt, changes: &mut Changes) {
    let Some((returned, key)) = receipt
        .returned
        .as_deref()
        .zip(key_after(state, changes, &receipt.key))
    else {
        return;
    };
    if merge_returned_settings(state, changes, &key, &receipt.from, returned).is_err() {
        let reason = RetryReason::ReplicaNotCurrent.into();
        push_back(state, &receipt.from, &key.name.into(), reason, changes);
    }
}

/// Whether this copy is the primary, and the receipt is from the recorded incarnation of one of its replicas.
fn concerns_replica(key: &Key, receipt: &Receipt) -> bool {
    key.multi_region
        .as_deref()
        .filter(|m| m.role == Role::Primary)
        .and_then(|m| m.replicas.get(&receipt.from))
        .is_some_and(|replica| {
            replica.incarnation == receipt.incarnation || is_injected(Fault::OldIncarnationsCount)
        })
}

fn take_back_handover(state: &State, region: &Region, receipt: &Receipt, held: &Key, changes: &mut Changes) {
    let mut key = held.clone();
    resume_as_primary(&mut key, region);
    let replicas = key.multi_region.as_mut().map(|copy| &mut copy.replicas);
    if let Some(target) = replicas.and_then(|replicas| replicas.get_mut(&receipt.from))
        && state.has_level(FAILOVER_RECORDS_LEVEL)
    {
        target.declined = Some(StoredReason::from_receipt(receipt));
    }
    count_authz_change(held, &mut key);
    shared_change(state, changes, key);
}

/// Records the materials that a replica holds, and whether it is now current. `adopted` is the stamp that it
/// holds, if it adopted the record.
pub(crate) fn record_holding(
    state: &State,
    proposal: &Proposal,
    receipt: &Receipt,
    adopted: Option<&RecordStamp>,
    is_current: bool,
    held: &Key,
    changes: &mut Changes,
) {
    let mut key = held.clone();
    // An imported material can be removed and return with the same id, so an earlier receipt may no longer be true.
    let may_be_outdated = !is_current && held.is_protected_import();
    let progressed = !may_be_outdated && record_materials_held(state, receipt, changes);
    let took_it = adopted.is_some() && adopted == receipt.stamp.as_ref();
    if took_it {
        record_acknowledgement(state, &mut key, &receipt.from, receipt.stamp.as_ref());
    }

    let settled = is_current && took_it && receipt.complete && holds_all(state, changes, &key, &receipt.from);
    let mut returns = false;
    if settled {
        changes.remove(RowKey::Outbox(receipt.from.clone(), key.name.into()));
        returns = mark_current(&mut key, &receipt.from);
    } else if is_current && !progressed {
        let reason = RetryReason::ReplicaNotCurrent.into();
        push_back(state, &receipt.from, &key.name.into(), reason, changes);
    }

    let has_rotated = complete_rotation_if_held(state, changes, &mut key, proposal.time);
    if has_rotated || returns {
        shared_change(state, changes, key);
    } else {
        changes.put(Row::Key(Arc::new(key)));
    }
}

/// Records a replica's acknowledgement. Drops the handover proofs once every replica has acknowledged the
/// current epoch.
fn record_acknowledgement(state: &State, key: &mut Key, peer: &RegionName, stamp: Option<&RecordStamp>) {
    let Some(multi_region) = &mut key.multi_region else {
        return;
    };
    if let Some(replica) = multi_region.replicas.get_mut(peer) {
        replica.acknowledged = replica.acknowledged.take().max(stamp.cloned());
    }
    let epoch = &multi_region.epoch;
    let all_know_epoch = multi_region
        .replicas
        .values()
        .all(|replica| replica.acknowledged.as_ref().is_some_and(|s| s.epoch == *epoch));
    // An abandoned replica has not acknowledged the epoch, and needs the proofs to verify its notice. Even
    // after the notice it may claim the role, become a replica again, and need them to follow. Keep them up
    // to half of the limit, so that they never block a handover.
    let may_return = !multi_region.lost_copies.is_empty() && state.has_level(KEPT_PROOFS_LEVEL);
    let are_needed = !multi_region.abandoned.is_empty() || may_return;
    let are_kept = are_needed && multi_region.proofs.len() < HANDOVER_PROOFS_MAX / 2;
    if all_know_epoch && multi_region.handover.is_none() && !are_kept {
        multi_region.proofs = Vec::new();
    }
}

/// Marks a replica that has the whole record as active, and ends its exclusion. Returns whether it was
/// excluded.
fn mark_current(key: &mut Key, peer: &RegionName) -> bool {
    let replica = key.multi_region.as_mut().and_then(|m| m.replicas.get_mut(peer));
    replica.is_some_and(|replica| {
        replica.phase = ReplicaPhase::Active;
        replica.creation = None;
        std::mem::take(&mut replica.excluded)
    })
}
