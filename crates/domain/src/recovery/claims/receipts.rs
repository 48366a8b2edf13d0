//! Applies a peer's receipt for an orphan's claim or record.

use super::claimant::{advance_claim, schedule_stale_copy_deletion};
use crate::feature_level::{
    DELETION_NOTICES_LEVEL, OUTDATED_DELETION_REPORTS_LEVEL, REJOIN_AFTER_HANDOVER_LEVEL,
};
use crate::model::key::Key;
use crate::model::multi_region::{AcceptOutcome, Receipt};
use crate::model::protocol_text::{RetryReason, StoredReason};
use crate::model::recovery::{FailoverProgress, Yield};
use crate::model::rows::{Region, RowKey};
use crate::multi_region::keys::materials::{forget_earlier_holdings, holds_all, record_materials_held};
use crate::multi_region::keys::protection::acts_as_owner;
use crate::multi_region::outbox::{mark_dirty, push_back};
use crate::named_rules::named_rules;
use crate::recovery::release::erase;
use crate::state::copies::current_failover;
use crate::vocabulary::{Epoch, Incarnation, Timestamp};
use crate::{Changes, State};

named_rules! {
    /// How an orphan applies a peer's receipt for its claim, or for the record that it sent to a peer that
    /// was behind.
    pub(crate) enum ClaimReceiptRule<'a> {
        /// The peer yielded to this copy under the current resolution. Store the yield and advance the claim.
        Yielded(Yield),
        /// The peer replied `Gone` for this copy, which is restored. Schedule its deletion. From feature
        /// level 10 the owner cannot cancel that. A partner's copy of a protected key is erased instead, but
        /// only if the key's own region has replied.
        RestoredCopyUnwanted,
        /// The peer replied `Gone` for this copy, so the role belongs to another one, or the key was
        /// deleted. Record a yield to the peer, and retry after a back-off. A partner erases its copy of a
        /// protected key instead, if the owner has replied.
        ClaimantUnknown,
        /// The peer wants this copy's materials first. Send it the record instead of the claim. The proposer has
        /// checked that the peer is known or proven to have a copy.
        MaterialsWanted(Incarnation),
        /// A peer that was behind has processed the record. Record the materials that it holds. Stop sending
        /// the record once it holds all of them or makes no progress.
        RecordDelivered,
        /// A peer that is behind refused the claim, and the record is still on its way. Change nothing.
        RecordPending,
        /// A peer that was behind refused the record. Stop sending it: the peer has yielded meanwhile, or
        /// will report again what it lacks.
        RecordRefused,
        /// The peer refused the claim. Retry after a back-off.
        Refused,
        /// The peer replied `Stale`, so a region already holds the role. Retry after a back-off, until that
        /// region's record arrives. If a third member holds the role, also send it the claim, and drop its
        /// earlier yield.
        RoleAlreadyHeld(&'a Epoch),
        /// The receipt belongs to an earlier resolution or another incarnation, or does not concern a claim,
        /// or says `Gone` for an older record than the copy has by now. Change nothing.
        Ignored,
    }
}

fn classify_claim_receipt<'a>(
    state: &State,
    held: &Key,
    failover: &FailoverProgress,
    receipt: &'a Receipt,
) -> ClaimReceiptRule<'a> {
    let copy = held.multi_region.as_deref();
    let is_own = |incarnation: Incarnation| copy.is_some_and(|copy| copy.incarnation == incarnation);
    let behind = failover.behind.get(&receipt.from);
    let is_for_record = behind == Some(&receipt.incarnation);
    // A peer's tombstone covers only the records up to its own, and a newer one may be of a recovered key.
    let is_outdated = copy
        .zip(receipt.stamp.as_ref())
        .is_some_and(|(copy, claimed)| *claimed < copy.stamp())
        && !is_for_record
        && state.has_level(OUTDATED_DELETION_REPORTS_LEVEL);

    match &receipt.outcome {
        AcceptOutcome::Gone { .. } if is_outdated => ClaimReceiptRule::Ignored,
        AcceptOutcome::Yielded {
            resolution,
            incarnation,
            signature,
        } if *resolution == failover.resolution && is_own(receipt.incarnation) => {
            ClaimReceiptRule::Yielded(Yield {
                incarnation: *incarnation,
                signature: signature.clone(),
            })
        }
        AcceptOutcome::Gone { incarnation } if is_own(*incarnation) && is_own(receipt.incarnation) => {
            if copy.is_some_and(|copy| copy.unconfirmed) {
                ClaimReceiptRule::RestoredCopyUnwanted
            } else {
                ClaimReceiptRule::ClaimantUnknown
            }
        }
        AcceptOutcome::MaterialsWanted { incarnation } => ClaimReceiptRule::MaterialsWanted(*incarnation),
        AcceptOutcome::Adopted { .. } | AcceptOutcome::Stale { .. } | AcceptOutcome::Gone { .. }
            if is_for_record =>
        {
            ClaimReceiptRule::RecordDelivered
        }
        AcceptOutcome::Refused { .. } if is_for_record => ClaimReceiptRule::RecordRefused,
        AcceptOutcome::Refused { .. } if behind.is_some() => ClaimReceiptRule::RecordPending,
        AcceptOutcome::Refused { .. } => ClaimReceiptRule::Refused,
        AcceptOutcome::Stale { stamp } => ClaimReceiptRule::RoleAlreadyHeld(&stamp.epoch),
        _ => ClaimReceiptRule::Ignored,
    }
}

/// Applies a receipt to the orphan `held`, as its [`ClaimReceiptRule`] prescribes.
pub(crate) fn apply_claim_receipt(
    state: &State,
    region: &Region,
    receipt: &Receipt,
    held: &Key,
    time: Timestamp,
    changes: &mut Changes,
) {
    let Some(mut failover) = current_failover(state, held).cloned() else {
        return;
    };
    let from = &receipt.from;
    let record = held.name.into();

    let rule = classify_claim_receipt(state, held, &failover, receipt);
    rule.mark_reached();
    match rule {
        ClaimReceiptRule::Yielded(yielded) => {
            failover.yielded_by.insert(from.clone(), yielded);
        }
        ClaimReceiptRule::RestoredCopyUnwanted | ClaimReceiptRule::ClaimantUnknown
            if !acts_as_owner(state, held) =>
        {
            if held.owner() == Some(from) && !state.is_lost(from) {
                erase(state, held, None, changes);
            } else {
                push_back(state, from, &record, RetryReason::ClaimantUnknown.into(), changes);
            }
            return;
        }
        ClaimReceiptRule::RestoredCopyUnwanted => {
            failover.yielded_to.insert(from.clone());
            let is_final = state.has_level(DELETION_NOTICES_LEVEL);
            return schedule_stale_copy_deletion(state, held, failover, (time, is_final), changes);
        }
        ClaimReceiptRule::ClaimantUnknown => {
            failover.yielded_to.insert(from.clone());
            push_back(state, from, &record, RetryReason::ClaimantUnknown.into(), changes);
            return advance_claim(state, region, held, failover, time, changes);
        }
        ClaimReceiptRule::MaterialsWanted(incarnation) => {
            forget_earlier_holdings(state, changes, held, from, incarnation);
            failover.behind.insert(from.clone(), incarnation);
        }
        ClaimReceiptRule::RecordDelivered => {
            let progressed = record_materials_held(state, receipt, changes);
            if !progressed || holds_all(state, changes, held, from) {
                failover.behind.remove(from);
            }
        }
        ClaimReceiptRule::RecordRefused => {
            failover.behind.remove(from);
        }
        ClaimReceiptRule::Refused => {
            return push_back(state, from, &record, StoredReason::from_receipt(receipt), changes);
        }
        ClaimReceiptRule::RoleAlreadyHeld(epoch) => {
            let holder = &epoch.region;
            let reason = RetryReason::RoleAlreadyHeld(holder).into();
            push_back(state, from, &record, reason, changes);

            if holder != from && holder_lacks_claim(state, held, &failover, epoch) {
                mark_dirty(state, changes, holder, record);
                if failover.yielded_by.remove(holder).is_some() {
                    advance_claim(state, region, held, failover, time, changes);
                }
            }
            return;
        }
        ClaimReceiptRule::RecordPending | ClaimReceiptRule::Ignored => return,
    }

    let awaits_yield = failover.claims && !failover.yielded_by.contains_key(from);
    if !awaits_yield && !failover.behind.contains_key(from) {
        changes.remove(RowKey::Outbox(from.clone(), record));
    }
    advance_claim(state, region, held, failover, time, changes);
}

/// Whether a member has held the role at `epoch` since the claim's resolution, but is not sent the claim,
/// because it has yielded or is not an elector. It learns of this copy only from the claim.
fn holder_lacks_claim(state: &State, held: &Key, failover: &FailoverProgress, epoch: &Epoch) -> bool {
    let holder = &epoch.region;
    let is_queued = state.outbox_row(holder, &held.name.into()).is_some();

    epoch.generation() >= failover.resolution
        && state.is_member(holder)
        && state.peer(holder).is_some()
        && (failover.yielded_by.contains_key(holder) || !is_queued)
        && state.has_level(REJOIN_AFTER_HANDOVER_LEVEL)
}
