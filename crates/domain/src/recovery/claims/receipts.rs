//! Applies a peer's receipt for an orphan's claim or record.

use super::claimant::{go_on, let_go};
use crate::feature_level::KNOWN_ENDS_LEVEL;
use crate::model::key::Key;
use crate::model::multi_region::{AcceptOutcome, Receipt};
use crate::model::protocol_text::{RetryReason, StoredReason};
use crate::model::recovery::Yield;
use crate::model::rows::{Region, RowKey};
use crate::multi_region::keys::materials::{holds_all, note_materials_held};
use crate::multi_region::outbox::push_back;
use crate::state::copies::present_succession;
use crate::vocabulary::Timestamp;
use crate::{Changes, State};

/// Notes what a region has said to the claim of this copy, or to the record that it was sent because it knew less.
pub(crate) fn note_claim_answer(
    state: &State,
    region: &Region,
    receipt: &Receipt,
    held: &Key,
    time: Timestamp,
    changes: &mut Changes,
) {
    let Some(mut succession) = present_succession(state, held).cloned() else {
        return;
    };
    let from = &receipt.from;
    let own_life = held.multi_region.as_ref().map(|copy| copy.incarnation);
    match &receipt.outcome {
        AcceptOutcome::Yielded {
            resolution,
            incarnation,
            signature,
        } if *resolution == succession.resolution && own_life == Some(receipt.incarnation) => {
            let (incarnation, signature) = (*incarnation, signature.clone());
            let yielded = Yield {
                incarnation,
                signature,
            };
            succession.yielded_by.insert(from.clone(), yielded);
        }
        // It does not know of this copy, and does not yield to it: the role is another one's.
        AcceptOutcome::Gone { incarnation }
            if own_life == Some(*incarnation) && own_life == Some(receipt.incarnation) =>
        {
            succession.yielded_to.insert(from.clone());
            if held.multi_region.as_ref().is_some_and(|copy| copy.unconfirmed) {
                let is_final = state.has_level(KNOWN_ENDS_LEVEL);
                return let_go(state, held, succession, (time, is_final), changes);
            }
            let reason = RetryReason::ClaimantUnknown.into();
            push_back(state, from, &held.name.into(), reason, changes);
            return go_on(state, region, held, succession, time, changes);
        }
        AcceptOutcome::MaterialsWanted { incarnation } => {
            succession.behind.insert(from.clone(), *incarnation);
        }
        AcceptOutcome::Adopted { .. } | AcceptOutcome::Stale { .. } | AcceptOutcome::Gone { .. }
            if succession.behind.get(from) == Some(&receipt.incarnation) =>
        {
            let progressed = note_materials_held(state, receipt, changes);
            if !progressed || holds_all(state, changes, held, from) {
                succession.behind.remove(from);
            }
        }
        AcceptOutcome::Refused { .. } if succession.behind.contains_key(from) => {
            // The claim was refused because that region lacks the record, which is on its way. If it refuses that, too, it has
            // yielded meanwhile, or says again what it lacks.
            if succession.behind.get(from) != Some(&receipt.incarnation) {
                return;
            }
            succession.behind.remove(from);
        }
        AcceptOutcome::Refused { .. } => {
            let reason = StoredReason::from_receipt(receipt);
            return push_back(state, from, &held.name.into(), reason, changes);
        }
        AcceptOutcome::Stale { stamp } => {
            let reason = RetryReason::RoleAlreadyHeld(&stamp.epoch.region).into();
            return push_back(state, from, &held.name.into(), reason, changes);
        }
        _ => return,
    }
    let waits = succession.claims && !succession.yielded_by.contains_key(from);
    if !waits && !succession.behind.contains_key(from) {
        changes.remove(RowKey::Outbox(from.clone(), held.name.into()));
    }
    go_on(state, region, held, succession, time, changes);
}
