//! Applies a shipment about a key.
//!
//! A rejection is a successful reply rather than an error, because it is returned to the sender in a receipt
//! and may change the state, such as `epoch_promised`.

use crate::commands::Outcome;
use crate::feature_level::TOMBSTONE_HISTORY_LEVEL;
use crate::model::key::{Key, WrappedMaterial};
use crate::model::multi_region::{AcceptOutcome, MaterialInRecord, Shipment, ShipmentBody};
use crate::model::rows::Region;
use crate::multi_region::keys::examine::{RecordAction, examine};
use crate::multi_region::keys::follow::{create_replica, follow_record, tombstone_uncreated_replica};
use crate::multi_region::keys::handover::respond_to_handover;
use crate::multi_region::keys::incoming::{check_addresses, record_view, refused};
use crate::multi_region::keys::interim::take_interim_copy;
use crate::multi_region::keys::materials::ShippedMaterials;
use crate::multi_region::keys::protection::convert_as_restored;
use crate::multi_region::keys::reports::{ImportReport, accept_deletion_report, accept_import_report};
use crate::recovery::abandonment::accept_abandonment;
use crate::recovery::claims::responder::respond_to_claim;
use crate::recovery::lost_materials::add_lost_materials;
use crate::recovery::missed_handover::accept_relayed_handover;
use crate::recovery::release::accept_release;
use crate::rules::keys::replace_key;
use crate::rules::region::current_region;
use crate::vocabulary::Incarnation;
use crate::{Changes, KmsError, Proposal, Reply, State};

/// Checks the sender and receiver, and routes the shipment by its content.
pub(crate) fn handle(state: &State, proposal: &Proposal, shipment: &Shipment<WrappedMaterial>) -> Outcome {
    let region = current_region(state)?;
    check_wrapping(region, shipment)?;
    let mut changes = Changes::none();
    let outcome = match check_addresses(state, region, shipment) {
        Err(refusal) => refusal,
        Ok(()) => match &shipment.body {
            ShipmentBody::ReplicaGone { incarnation } => {
                accept_deletion_report(state, region, shipment, *incarnation, proposal.time, &mut changes)
            }
            ShipmentBody::MaterialsImported {
                incarnation,
                revision,
                materials,
                terms,
            } => {
                let report = ImportReport {
                    incarnation: *incarnation,
                    revision: *revision,
                    materials,
                    terms,
                };
                accept_import_report(state, shipment, &report, &mut changes)
            }
            ShipmentBody::Abandoned(notice)
                if notice.incarnation == Incarnation::NONE && state.has_level(TOMBSTONE_HISTORY_LEVEL) =>
            {
                accept_relayed_handover(state, &shipment.key, notice, &mut changes)
            }
            ShipmentBody::Abandoned(notice)
                if let Some(key) = state.key(&shipment.key)
                    && key.owner().is_some() =>
            {
                accept_release(state, &shipment.from, key, notice, &mut changes)
            }
            ShipmentBody::Abandoned(notice) => accept_abandonment(
                state,
                &shipment.from,
                &shipment.key,
                notice,
                proposal.time,
                &mut changes,
            ),
            ShipmentBody::Claim(claim) => {
                respond_to_claim(state, region, &shipment.from, &shipment.key, claim, &mut changes)
            }
            ShipmentBody::Record {
                materials, complete, ..
            } => {
                let shipped = ShippedMaterials {
                    materials,
                    complete: *complete,
                    time: proposal.time,
                };
                accept_record(state, region, shipment, &shipped, &mut changes)
            }
        },
    };
    Ok((Reply::RecordAccepted(outcome), changes))
}

/// Checks that all materials use the current wrapping key. If not, the proposer must wrap them again.
fn check_wrapping(region: &Region, shipment: &Shipment<WrappedMaterial>) -> Result<(), KmsError> {
    let ShipmentBody::Record { materials, .. } = &shipment.body else {
        return Ok(());
    };
    let is_current = |m: &MaterialInRecord<WrappedMaterial>| {
        let mut parts = m.imported.iter().chain([&m.material]);
        parts.all(|part| part.wrapping_key == region.wrapping_key)
    };
    if materials.iter().all(is_current) {
        Ok(())
    } else {
        Err(KmsError::StaleGuard)
    }
}

fn accept_record(
    state: &State,
    region: &Region,
    shipment: &Shipment<WrappedMaterial>,
    shipped: &ShippedMaterials<'_>,
    changes: &mut Changes,
) -> AcceptOutcome {
    let view = match record_view(shipment) {
        Ok(Some(view)) => view,
        Ok(None) => return refused("not a record"),
        Err(refusal) => return refusal,
    };
    match examine(state, &view) {
        Err(answer) => answer,
        Ok(RecordAction::MergeMaterials(key)) => add_lost_materials(state, &view, shipped, key, changes),
        Ok(RecordAction::NeverCreated) => {
            tombstone_uncreated_replica(state, &view, changes);
            AcceptOutcome::Gone {
                incarnation: view.replica_incarnation,
            }
        }
        // The tombstone makes the next shipment for this replica return `Gone`.
        Ok(RecordAction::Reject(reason)) => {
            tombstone_uncreated_replica(state, &view, changes);
            refused(reason)
        }
        Ok(RecordAction::Convert(key)) => {
            convert_as_restored(state, region, key, Some(view.from), changes);
            refused("this copy was restored, and sends its claim first")
        }
        Ok(RecordAction::Reprieve(key)) => {
            replace_key(changes, key, Key::reprieve);
            refused("this copy was restored, and sends its claim first")
        }
        Ok(RecordAction::TakeSettings(held, key)) => take_interim_copy(state, changes, held, *key),
        Ok(RecordAction::Create) => create_replica(state, &view, shipped, changes),
        Ok(RecordAction::Follow(key)) => follow_record(state, &view, shipped, key, changes),
        Ok(RecordAction::Handover(key, epoch)) => {
            respond_to_handover(state, region, &view, shipped, key, epoch, changes)
        }
    }
}
