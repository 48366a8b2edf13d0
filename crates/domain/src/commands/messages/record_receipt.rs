//! Records a peer's receipt for a key. The receipt counts only for the replica incarnation that it names, and
//! only as far as what it acknowledges is still current.

use crate::commands::Outcome;
use crate::model::multi_region::Receipt;
use crate::model::rows::RowKey;
use crate::multi_region::keys::receipts::note_answer;
use crate::multi_region::keys::reports::{note_end_told, note_imports_told};
use crate::recovery::abandonment::note_abandonment_told;
use crate::recovery::claims::receipts::note_claim_answer;
use crate::rules::region::current_region;
use crate::{Changes, Effect, KmsError, Proposal, Reply, State};

/// Routes the receipt by the kind of shipment that it acknowledges: a notice, claim, report or record.
pub(crate) fn handle(state: &State, proposal: &Proposal, receipt: &Receipt) -> Outcome {
    let region = current_region(state)?;
    if state.peer(&receipt.from).is_none() {
        return Err(KmsError::RegionNotPaired(receipt.from.clone()));
    }
    let mut changes = Changes::none();
    let is_for_notice = state.pending_notice(&receipt.key, &receipt.from) == Some(receipt.incarnation);
    let orphan = state.key(&receipt.key).filter(|key| {
        let copy = key.multi_region.as_ref();
        copy.is_some_and(|copy| state.is_orphan(copy))
    });
    match &receipt.stamp {
        _ if is_for_notice => note_abandonment_told(state, receipt, &mut changes),
        Some(_) if let Some(key) = orphan => {
            note_claim_answer(state, region, receipt, key, proposal.time, &mut changes);
        }
        None => {
            note_end_told(state, region, receipt, &mut changes);
            if orphan.is_none() {
                note_imports_told(state, receipt, &mut changes);
            }
        }
        Some(stamp) => note_answer(state, region, proposal, receipt, stamp, &mut changes),
    }
    let settled = match changes.pending(&RowKey::Outbox(receipt.from.clone(), receipt.key.into())) {
        Some(row) => row.is_none(),
        None => state.outbox_row(&receipt.from, &receipt.key.into()).is_none(),
    };
    if !settled {
        changes.effect(Effect::Ship {
            peer: receipt.from.clone(),
        });
    }
    Ok((Reply::AcknowledgementNoted { settled }, changes))
}
