//! A replica's reports to its primary: that the replica was deleted, and which imported materials it holds.

use super::imports::accept_reported_terms;
use super::incoming::refused;
use super::replica_set::remove_replica;
use crate::feature_level::FORGOTTEN_ACTIONS_LEVEL;
use crate::limits::{IMPORT_TERMS_PER_KEY_MAX, IMPORTED_MATERIALS_PER_KEY_MAX, MATERIALS_PER_SHIPMENT_MAX};
use crate::model::key::{ImportTerm, Key, WrappedMaterial};
use crate::model::multi_region::{AcceptOutcome, MultiRegion, Receipt, Role, Shipment};
use crate::model::protocol_text::{RetryReason, StoredReason};
use crate::model::rows::{Region, Row, RowKey};
use crate::multi_region::outbox::{mark_dirty, push_back};
use crate::rules::keys::replace_key;
use crate::vocabulary::{Incarnation, KeyOrigin, MaterialId, RegionName, Timestamp};
use crate::{Changes, Effect, State};
use std::sync::Arc;

/// Queues a report to the primary of which imported bytes are here. Does nothing unless `key` is a replica of
/// an imported key. Increments the material revision, so that the receipt for an earlier report cannot
/// acknowledge this one.
pub(crate) fn report_imports(state: &State, changes: &mut Changes, key: &mut Key) {
    if key.origin != KeyOrigin::External {
        return;
    }
    let Some(copy) = key.multi_region.as_deref().filter(|m| m.role == Role::Replica) else {
        return;
    };
    // A restored region may follow a record of its own former incarnation, and cannot report to itself.
    if state
        .region()
        .is_some_and(|region| region.name == copy.epoch.region)
    {
        return;
    }
    // No primary lists a discarded restored copy. If a primary ships its record after all, the copy reports
    // then.
    let has_claimed = copy.failover.as_deref().is_some_and(|failover| failover.claims);
    if has_claimed
        && (!state.is_orphan(copy) || key.was_destroyed())
        && state.has_level(FORGOTTEN_ACTIONS_LEVEL)
    {
        return;
    }
    mark_dirty(state, changes, &copy.epoch.region, key.name.into());
    key.revisions.material = key.revisions.material.saturating_add(1);
}

pub(crate) fn accept_deletion_report(
    state: &State,
    region: &Region,
    shipment: &Shipment<WrappedMaterial>,
    incarnation: Incarnation,
    time: Timestamp,
    changes: &mut Changes,
) -> AcceptOutcome {
    let Some(key) = state.key(&shipment.key) else {
        let recorded = state.tombstone(&shipment.key).map(|t| &t.stamp.epoch.region);
        return match recorded {
            Some(primary) if *primary != region.name && *primary != shipment.from => {
                AcceptOutcome::NotPrimary {
                    primary: primary.clone(),
                }
            }
            _ => AcceptOutcome::GoneRecorded,
        };
    };
    let Some(multi_region) = &key.multi_region else {
        return AcceptOutcome::GoneRecorded;
    };
    if state.is_orphan(multi_region) {
        return refused("the primary's region is lost");
    }
    if multi_region.role == Role::Replica {
        return not_primary(multi_region, shipment);
    }
    let known = multi_region.replicas.get(&shipment.from);
    if known.is_some_and(|replica| replica.incarnation == incarnation) {
        remove_replica(state, changes, region, key, &shipment.from, time);
    }
    AcceptOutcome::GoneRecorded
}

/// A replica's report of the imported materials whose bytes it holds.
pub(crate) struct ImportReport<'a> {
    pub(crate) incarnation: Incarnation,
    pub(crate) revision: u64,
    pub(crate) materials: &'a [MaterialId],
    pub(crate) terms: &'a [ImportTerm],
}

/// Stores a replica's report on the primary, unless a newer report from the same incarnation is already
/// stored.
pub(crate) fn accept_import_report(
    state: &State,
    shipment: &Shipment<WrappedMaterial>,
    report: &ImportReport<'_>,
    changes: &mut Changes,
) -> AcceptOutcome {
    let is_protected = state
        .key(&shipment.key)
        .is_some_and(|key| key.is_protected_import());
    let materials_max = if is_protected {
        MATERIALS_PER_SHIPMENT_MAX
    } else {
        IMPORTED_MATERIALS_PER_KEY_MAX
    };
    if report.materials.len() > materials_max || report.terms.len() > IMPORT_TERMS_PER_KEY_MAX {
        return refused("the report lists more key materials than a key may have");
    }

    let held = state
        .key(&shipment.key)
        .filter(|key| key.origin == KeyOrigin::External);
    let Some((key, multi_region)) = held.and_then(|key| Some((key, key.multi_region.as_deref()?))) else {
        return refused("this region has no imported multi-Region key with that id");
    };
    if state.is_orphan(multi_region) {
        return refused("the primary's region is lost");
    }
    if multi_region.role == Role::Replica {
        return not_primary(multi_region, shipment);
    }

    let sender = (&shipment.from, shipment.from_incarnation);
    let replica = multi_region
        .replicas
        .get(&shipment.from)
        .filter(|replica| replica.incarnation == report.incarnation);
    let Some(replica) = replica else {
        // A released partner keeps its copy until its deletions have arrived.
        if key.is_protected_import() && multi_region.abandoned.contains_key(&shipment.from) {
            accept_reported_terms(state, changes, sender, &shipment.key, report.terms);
            return AcceptOutcome::ImportsRecorded {
                revision: report.revision,
            };
        }
        return refused("that incarnation of the replica is not known here");
    };

    let revision = report.revision;
    if revision >= replica.imports_revision {
        set_imported_in(state, key, &shipment.from, report.materials, changes);
        replace_key(changes, key, |key| {
            let replica = key
                .multi_region
                .as_mut()
                .and_then(|m| m.replicas.get_mut(&shipment.from));
            if let Some(replica) = replica {
                replica.imports_revision = revision;
            }
        });
    }

    accept_reported_terms(state, changes, sender, &shipment.key, report.terms);
    AcceptOutcome::ImportsRecorded { revision }
}

fn set_imported_in(
    state: &State,
    key: &Key,
    from: &RegionName,
    materials: &[MaterialId],
    changes: &mut Changes,
) {
    for material in state.materials_of(key.name, 0) {
        let mut after = material.as_ref().clone();
        if let Some(imported) = &mut after.imported {
            if materials.contains(&material.material_id) {
                imported.imported_in.insert(from.clone());
            } else {
                imported.imported_in.remove(from);
            }
        }
        if after != **material {
            changes.put(Row::Material(Arc::new(after)));
        }
    }
}

fn not_primary(held: &MultiRegion, shipment: &Shipment<WrappedMaterial>) -> AcceptOutcome {
    if held.epoch.region == shipment.from {
        return refused("the sender is the recorded primary");
    }
    AcceptOutcome::NotPrimary {
        primary: held.epoch.region.clone(),
    }
}

/// Applies the receipt for the report that a replica was deleted here. If the peer names another primary,
/// redirects the report there.
pub(crate) fn apply_deletion_report_receipt(
    state: &State,
    region: &Region,
    receipt: &Receipt,
    changes: &mut Changes,
) {
    let Some(tombstone) = state
        .tombstone(&receipt.key)
        .filter(|t| t.report_to.as_ref() == Some(&receipt.from) && t.incarnation == receipt.incarnation)
    else {
        return;
    };
    let mut tombstone = (**tombstone).clone();
    match &receipt.outcome {
        AcceptOutcome::GoneRecorded => tombstone.report_to = None,
        // A restored peer may never learn who the primary is, so stop reporting. The current primary will
        // ship its record here, and learn of the deletion from the response.
        _ if state.may_be_restored_since(&receipt.from, &tombstone.stamp.epoch) => tombstone.report_to = None,
        AcceptOutcome::NotPrimary { primary } if *primary != region.name && state.peer(primary).is_some() => {
            changes.effect(Effect::Ship {
                peer: primary.clone(),
            });
            tombstone.report_to = Some(primary.clone());
        }
        _ => return,
    }
    changes.put(Row::Tombstone(Arc::new(tombstone)));
}

/// Applies the receipt for a report of imported materials: clears the outbox row, or retries after a
/// back-off.
pub(crate) fn apply_import_report_receipt(state: &State, receipt: &Receipt, changes: &mut Changes) {
    let Some(key) = state.key(&receipt.key) else {
        return;
    };
    let is_from_primary = key.multi_region.as_deref().is_some_and(|m| {
        m.role == Role::Replica && m.epoch.region == receipt.from && m.incarnation == receipt.incarnation
    });
    if !is_from_primary {
        return;
    }
    match &receipt.outcome {
        AcceptOutcome::ImportsRecorded { revision } if *revision == key.revisions.material => {
            changes.remove(RowKey::Outbox(receipt.from.clone(), key.name.into()));
        }
        AcceptOutcome::Refused { .. } => {
            let reason = StoredReason::from_receipt(receipt);
            push_back(state, &receipt.from, &key.name.into(), reason, changes);
        }
        AcceptOutcome::NotPrimary { primary } => {
            let reason = RetryReason::OtherPrimary(primary).into();
            push_back(state, &receipt.from, &key.name.into(), reason, changes);
        }
        _ => {}
    }
}
