//! Records a peer's receipt for a key. The receipt counts only for the replica incarnation that it names, and
//! only as far as what it acknowledges is still current.

use crate::commands::Outcome;
use crate::feature_level::KEY_RECOVERY_LEVEL;
use crate::model::multi_region::{AcceptOutcome, Receipt};
use crate::model::rows::RowKey;
use crate::multi_region::keys::receipts::apply_record_receipt;
use crate::multi_region::keys::reports::{apply_deletion_report_receipt, apply_import_report_receipt};
use crate::recovery::abandonment::apply_notice_receipt;
use crate::recovery::claims::receipts::apply_claim_receipt;
use crate::recovery::rejoining::{apply_rejoining, rejoined_key};
use crate::rules::region::current_region;
use crate::vocabulary::Incarnation;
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
        let copy = key.multi_region.as_deref();
        copy.is_some_and(|copy| state.is_orphan(copy))
    });
    // A witness has no copy. It must neither obtain materials, nor report a copy as deleted.
    let is_implausible = state.is_witness(&receipt.from)
        && !matches!(
            receipt.outcome,
            AcceptOutcome::Refused { .. }
                | AcceptOutcome::Yielded {
                    incarnation: Incarnation::UNKNOWN,
                    ..
                }
        );

    // The receipt for a report has no stamp. An orphan, whose primary is lost, ships claims instead of records.
    match &receipt.stamp {
        _ if is_implausible || is_for_earlier_deletion(state, receipt) => {}
        _ if is_for_notice => apply_notice_receipt(state, receipt, &mut changes),
        Some(_) if let Some(key) = orphan => {
            apply_claim_receipt(state, region, receipt, key, proposal.time, &mut changes);
        }
        None => {
            apply_deletion_report_receipt(state, region, receipt, &mut changes);
            if orphan.is_none() {
                apply_import_report_receipt(state, receipt, &mut changes);
            }
        }
        Some(_) if let Some(key) = rejoined_key(state, receipt) => {
            apply_rejoining(state, proposal, receipt, key, &mut changes);
        }
        Some(stamp) => apply_record_receipt(state, region, proposal, receipt, stamp, &mut changes),
    }

    // The peer needs nothing more if no outbox row remains after these changes.
    let settled = match changes.pending(&RowKey::Outbox(receipt.from.clone(), receipt.key.into())) {
        Some(row) => row.is_none(),
        None => state.outbox_row(&receipt.from, &receipt.key.into()).is_none(),
    };
    if !settled {
        changes.effect(Effect::Ship {
            peer: receipt.from.clone(),
        });
    }
    Ok((Reply::AcknowledgementRecorded { settled }, changes))
}

/// Whether the receipt acknowledges the deletion of a protected key that has been recovered and deleted again
/// since. The partner may still have the recovered copy.
fn is_for_earlier_deletion(state: &State, receipt: &Receipt) -> bool {
    let Some((tombstone, stamp)) = state.tombstone(&receipt.key).zip(receipt.stamp.as_ref()) else {
        return false;
    };

    state.has_level(KEY_RECOVERY_LEVEL)
        && !receipt.key.key_id.is_multi_region()
        && receipt.incarnation == Incarnation::ALL
        && *stamp < tombstone.stamp
}
