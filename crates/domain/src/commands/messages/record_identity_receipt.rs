//! Records a peer's receipt for an identity. The receipt counts only if it comes from the pinned incarnation
//! and is for the identity's current revision.

use crate::commands::Outcome;
use crate::model::multi_region::{IdentityOutcome, IdentityReceipt, RecordId};
use crate::model::protocol_text::{RetryReason, StoredReason};
use crate::model::rows::RowKey;
use crate::multi_region::outbox::push_back;
use crate::rules::region::current_region;
use crate::{Changes, Effect, KmsError, Reply, State};

/// Removes the outbox entry if the peer adopted the record, and otherwise schedules a retry.
pub(crate) fn handle(state: &State, receipt: &IdentityReceipt) -> Outcome {
    current_region(state)?;
    let peer = state.peer(&receipt.from);
    let peer = peer.ok_or_else(|| KmsError::RegionNotPaired(receipt.from.clone()))?;

    let record = RecordId::Identity(receipt.id);
    let mut changes = Changes::none();
    let is_due = state.outbox_row(&receipt.from, &record).is_some();
    let is_current = receipt.from_incarnation == peer.incarnation
        && state
            .home_row(receipt.id)
            .is_some_and(|row| row.revision() == receipt.revision);

    let mut settled = !is_due;
    if is_due && is_current {
        match &receipt.outcome {
            IdentityOutcome::Adopted { revision } if *revision == receipt.revision => {
                changes.remove(RowKey::Outbox(receipt.from.clone(), record));
                settled = true;
            }
            IdentityOutcome::Adopted { revision } | IdentityOutcome::Stale { revision } => {
                let reason = RetryReason::OtherRevision(*revision).into();
                push_back(state, &receipt.from, &record, reason, &mut changes);
            }
            IdentityOutcome::Refused { .. } => {
                let reason = StoredReason::from_identity_receipt(receipt);
                push_back(state, &receipt.from, &record, reason, &mut changes);
            }
        }
    }

    if !settled {
        changes.effect(Effect::Ship {
            peer: receipt.from.clone(),
        });
    }
    Ok((Reply::AcknowledgementRecorded { settled }, changes))
}
